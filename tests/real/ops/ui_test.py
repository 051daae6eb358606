#!/usr/bin/env python3
"""The web page at /ui/, used in Chromium as an administrator uses it."""

from __future__ import annotations

import base64
import http.client
import json
import re
from typing import Any

import harness  # noqa: F401
import rig
import tap
from browser import Browser
from tap import expect, expect_equal, test

DOWN, RIGHT, ENTER = "\ue015", "\ue014", "\ue007"
MARKUP = "<img src=x onerror=\"window.hurt=1\"><script>window.hurt=1</script>"

SLOW_BROWSER = "each browser test takes seconds of CPU"


def coded(text: str | bytes) -> str:
    return base64.b64encode(text if isinstance(text, bytes) else text.encode()).decode()


class Server(rig.Node):
    """A node that only serves, with a browser's restrictions on."""

    def __init__(self, base: str, *arguments: str) -> None:
        super().__init__(base=base, mounts=(), arguments=["--listen-client-urls", "http://127.0.0.1:0",
                                                          "--advertise-client-urls", "http://127.0.0.1:1",
                                                          "--bcrypt-cost", "4", *arguments])
        self.start()
        self.port = int(re.findall(r"listening at http://127\.0\.0\.1:(\d+)", self.output())[-1])
        self.url = "http://127.0.0.1:%d" % self.port

    def http(self, method: str, path: str, body: str = "", **fields: str) -> tuple[int, dict[str, str], bytes]:
        connection = http.client.HTTPConnection("127.0.0.1", self.port)
        connection.request(method, path, body.encode() or None, {k.replace("_", "-"): v for k, v in fields.items()})
        answer = connection.getresponse()
        data = answer.read()
        connection.close()
        return answer.status, {k.lower(): v for k, v in answer.getheaders()}, data

    def ask(self, path: str, **request: Any) -> Any:
        status, _, data = self.http("POST", "/v3/" + path, json.dumps(request))
        expect(status == 200, "%s: %s" % (path, data))
        return json.loads(data)

    def put(self, key: str, value: str | bytes) -> int:
        return int(self.ask("kv/put", key=coded(key), value=coded(value))["header"]["revision"])

    def get(self, key: str) -> str | None:
        found = self.ask("kv/range", key=coded(key)).get("kvs")
        return base64.b64decode(found[0].get("value", "")).decode() if found else None


class Rig:
    """One node and one browser for the tests that want no other."""

    plain = None

    def __init__(self) -> None:
        rig.keelfs()
        self.base = rig.directory()
        self.browser: Browser | None = None
        self.server: Server | None = None

    def ensure(self) -> None:
        if self.browser is None:
            self.browser = Browser(self.base)
        if self.server is None or not self.server.alive():
            self.server = Server(self.base)

    def arguments(self) -> tuple[Any, ...]:
        return self.browser, self.server

    def unhang(self) -> None:
        pass

    def after(self) -> str:
        return "" if self.server and self.server.alive() else "the node died"

    def close(self) -> None:
        for one in (self.browser, self.server):
            if one is not None:
                one.close()


def key_page(b: Browser, s: Server, key: str) -> None:
    b.open("about:blank")
    b.open("%s/ui/#/keys/%s" % (s.url, key))


@test(limit=120)
def the_tree_leads_to_a_value(b: Browser, s: Server) -> None:
    s.put("/config/", "")  # as a mount does
    s.put("/config/app/timeout", "thirty seconds")
    s.put("/config/retries", "5")
    b.open(s.url + "/ui/")
    b.click("config/")
    b.click("app/")
    b.click("timeout")
    b.sees("thirty seconds", "1 version", "14 bytes")
    expect("its own value" not in b.text(), "a directory's marker is no key for people")
    s.put("/config/new", "x")
    b.find("new")  # by itself
    b.click("Changes")
    b.sees("/config/new", "created")
    s.ask("kv/deleterange", key=coded("/config/new"))
    b.sees("deleted")


@test(limit=120, soak=SLOW_BROWSER)
def the_tree_obeys_the_keyboard(b: Browser, s: Server) -> None:
    s.put("/keyboard/a", "typed")
    b.open("about:blank")
    b.open(s.url + "/ui/#/folder//keyboard/")
    b.sees("1 key")
    b.js("document.querySelector('[aria-selected=true]').focus()")
    for key in (RIGHT, DOWN, ENTER):
        b.press(key)
    b.sees("typed")


@test(limit=120, soak=SLOW_BROWSER)
def the_tree_misses_no_change_while_it_is_read(b: Browser, s: Server) -> None:
    s.put("/slow/first", "")
    b.open("about:blank")
    b.open(s.url + "/ui/#/changes")
    b.sees("Live")
    b.js("""const fetched = window.fetch;
            window.lost = true;
            window.ranges = 0;
            window.fetch = async (path, ...rest) => {
              if (path !== '/v3/kv/range') {
                return fetched(path, ...rest);
              }
              if (window.lost) {
                throw new TypeError('no network');
              }
              const answer = await fetched(path, ...rest);
              window.ranges++;
              await new Promise(done => setTimeout(done, 1000));
              return answer;
            };""")
    b.click("Keys")
    b.sees("The node does not answer.")
    b.js("window.lost = false")
    b.js("location.hash = '#/folder//slow/'")
    b.click("slow/")
    b.find("first")
    before = b.js("return window.ranges")
    s.put("/slow/second", "")
    tap.wait_until(lambda: b.js("return window.ranges") > before, 5, "a look at the folder", 0.05)
    s.put("/slow/third", "")
    b.find("third")


@test(limit=120, soak=SLOW_BROWSER)
def folders_of_many_keys_come_in_pages(b: Browser, s: Server) -> None:
    names = ["/many/%04d/%d" % (n // 5, n % 5) for n in range(2200)]
    for start in range(0, len(names), 110):
        s.ask("kv/txn", success=[{"request_put": {"key": coded(name)}} for name in names[start:start + 110]])
    answer = s.ask("kv/range", key=coded("/many/"), range_end=coded("/many0"), keys_only=True, extended=True)
    expect_equal((len(answer["kvs"]), len(answer["extras"])), (2200, 2200), "keys, and what is known of them")
    b.open("about:blank")
    b.open(s.url + "/ui/")
    b.click("many/")
    b.find("0199/")
    expect("0200/" not in b.text(), "all at once")
    b.click("Show 200 more")
    b.find("0399/")
    b.click("Show 200 more")
    b.find("0439/")
    expect("Show 200 more" not in b.text(), "there are no more")


@test(limit=120)
def an_edit_is_saved_and_no_other_is_lost(b: Browser, s: Server) -> None:
    s.put("/edit", "one")
    key_page(b, s, "/edit")
    b.click("Edit")
    b.type("New value", "two\n")
    b.click("Save")
    b.sees("Saved in revision")
    expect_equal(s.get("/edit"), "two\n", "what was saved")
    b.click("Edit")
    b.type("New value", "mine")
    s.put("/edit", "theirs")
    b.sees("Somebody else has changed this key")
    b.click("Save")
    b.sees("Somebody else has changed this key", "theirs")
    expect_equal(s.get("/edit"), "theirs", "what somebody else has written")
    b.click("Keep mine")
    b.click("Save")
    # The notice of the first save may still be shown.
    tap.wait_until(lambda: s.get("/edit") == "mine", 30, "the replacement of the other change", pause=0.05)
    b.sees("Saved in revision")


@test(limit=120, soak=SLOW_BROWSER)
def what_was_typed_stays_while_another_key_is_looked_at(b: Browser, s: Server) -> None:
    s.put("/typed/a", "one")
    s.put("/typed/b", "another")
    key_page(b, s, "/typed/a")
    b.click("Edit")
    b.type("New value", "mine")
    b.js("location.hash = '#/keys/%2Ftyped%2Fb'")
    b.sees("another", "not saved")
    b.click("Members")
    s.put("/typed/a", "theirs")
    b.js("location.hash = '#/keys/%2Ftyped%2Fa'")
    b.sees("Somebody else has changed this key", "theirs")
    b.click("Keep mine")
    b.click("Save")
    b.sees("Saved in revision")
    expect_equal(s.get("/typed/a"), "mine", "what was typed")
    b.click("Edit")  # and nothing is typed
    b.js("location.hash = '#/keys/%2Ftyped%2Fb'")
    b.sees("another")
    b.js("location.hash = '#/keys/%2Ftyped%2Fa'")
    b.sees("2 versions" if s.get("/typed/a") is None else "3 versions")


@test(limit=120, soak=SLOW_BROWSER)
def a_value_goes_back_and_a_deleted_one_returns(b: Browser, s: Server) -> None:
    first = s.put("/past/a", "a good value\nthe same")
    s.put("/past/a", "a bad value\nthe same")
    key_page(b, s, "/past/a")
    b.click("Compare Revision %d with the newest" % first)
    b.sees("-a good value", "+a bad value")
    b.click("Go back to Revision %d" % first)
    b.sees("The value is that of revision %d again" % first)
    expect_equal(s.get("/past/a"), "a good value\nthe same", "the value")
    b.click("Delete")
    b.sees("Delete this key?")
    b.js("document.querySelector('dialog button.main').click()")
    b.sees("There is no such key now")
    expect_equal(s.get("/past/a"), None, "the key")
    b.click("Go back to Revision %d" % first)
    b.sees("a good value")
    expect_equal(s.get("/past/a"), "a good value\nthe same", "the value")
    b.sees(", deleted", "Revision %d, created" % first, "That is all.")


@test(limit=120)
def going_back_restores_modes_and_directories(b: Browser, s: Server) -> None:
    """Records as docs/FORMATS.md has them: inode number, mode, owner."""
    number, private, open_to_all = b"\x01\x01\x63", b"\x02\x02\xc0\x03\x03\x01\x07", b"\x02\x02\xed\x03"

    def make(key: str, record: bytes) -> int:
        return int(s.ask("kv/put", key=coded(key), value=coded("" if key.endswith("/") else "secret"), set_attrs=True,
                         attrs=coded(b"\x01" + record))["header"]["revision"])

    def record_of(key: str) -> tuple[bytes, str]:
        found = s.ask("kv/range", key=coded(key), extended=True)
        return base64.b64decode(found["extras"][0].get("attrs", ""))[1:], found["kvs"][0]["mod_revision"]

    def go_back() -> None:
        key_page(b, s, "/modes/f")
        b.click("Go back to Revision %d" % revision)

    make("/modes/", private)
    revision = make("/modes/f", number + open_to_all)
    s.ask("kv/deleterange", key=coded("/modes/"), range_end=coded("/modes0"))
    make("/modes/", open_to_all)
    go_back()
    b.sees("its directory /modes/ is open to more users now")
    expect_equal(s.get("/modes/f"), None, "a private file in an open directory")
    s.ask("kv/deleterange", key=coded("/modes/"))
    go_back()
    b.sees("The value is that of revision %d again" % revision)
    record, together = record_of("/modes/f")
    expect_equal(record, open_to_all, "the file's record, without its old inode number")
    expect_equal(record_of("/modes/"), (private, together), "the directory's, in the same revision")

    make("/modes/f", private)
    key_page(b, s, "/modes/f")
    b.click("Edit")
    b.type("New value", "edited")
    s.ask("kv/deleterange", key=coded("/modes/f"))
    b.click("Keep mine")
    b.click("Save")
    b.sees("Saved in revision")
    expect_equal(record_of("/modes/f")[0], private, "a file that was deleted while it was edited")


@test(limit=120, soak=SLOW_BROWSER)
def a_folder_is_compared_with_its_past(b: Browser, s: Server) -> None:
    s.put("/folder/kept", "1")
    s.put("/folder/gone", "text that was lost")
    before = s.put("/folder/other", "old")
    s.ask("kv/deleterange", key=coded("/folder/gone"))
    s.put("/folder/other", "new")
    b.open("about:blank")
    b.open(s.url + "/ui/#/folder//folder/")
    b.type("From revision", str(before))
    b.click("Compare")
    b.sees("2 keys differ", "deleted /folder/gone", "changed /folder/other")
    b.click("deleted /folder/gone")
    b.sees("-text that was lost")
    b.click("Give /folder/gone its value of revision %d" % (before - 1))
    tap.wait_until(lambda: s.get("/folder/gone") == "text that was lost", 5, "its return")


@test(limit=120, soak=SLOW_BROWSER)
def what_mounts_keep_is_not_in_the_way(b: Browser, s: Server) -> None:
    before = s.put("/made/file", "1")
    s.put("/made/", "")  # the directory
    s.put("\0keelfs/note", "1")
    s.put("/made/file", "2")
    b.open("about:blank")
    b.open(s.url + "/ui/#/folder/")
    b.type("From revision", str(before))
    b.click("Compare")
    b.sees("2 keys differ", "created /made/", "changed /made/file")
    b.type("Go to a key", "/made/")
    b.press(ENTER)
    b.find("/made/…")
    b.find("file")


@test(limit=120)
def markup_stays_text(b: Browser, s: Server) -> None:
    """Danger: who may write a key acts with the rights of whoever looks at it."""
    s.put("/markup/" + MARKUP, "old " + MARKUP)
    revision = s.put("/markup/" + MARKUP, MARKUP)
    b.open("about:blank")
    b.open(s.url + "/ui/#/folder//markup/")
    b.click("markup/")
    b.click(MARKUP.split("/", 1)[0] + "/")
    b.open("%s/ui/#/keys//markup/%s" % (s.url, MARKUP.replace("%", "%25")))
    b.sees("2 versions", MARKUP)
    b.click("Compare Revision %d with the newest" % (revision - 1))
    b.sees("-old " + MARKUP)
    b.click("Changes")
    b.sees(MARKUP)
    expect(b.js("return window.hurt === undefined && !document.querySelector('main img, main script')"), "markup")
    policy = s.http("GET", "/ui/")[1]["content-security-policy"]
    expect("default-src 'none'" in policy and "unsafe" not in policy, policy)


@test(limit=120, soak=SLOW_BROWSER)
def bytes_and_large_values_are_no_burden(b: Browser, s: Server) -> None:
    s.put("/bytes", b"\x00\xff\x10end")
    key_page(b, s, "/bytes")
    b.sees("00 ff 10 65 6e 64", "no text")
    s.put("/large", "x" * 1000000)
    key_page(b, s, "/large")
    b.sees("Only the beginning is shown", "977 KiB")
    expect(len(b.text()) < 100000, "all of it is on the page")


@test(limit=120, soak=SLOW_BROWSER)
def of_a_heavy_past_only_the_end_is_read(b: Browser, s: Server) -> None:
    for _ in range(60):
        s.put("/heavy", "x" * 100000)
    s.put("/light", "1")
    b.open("about:blank")
    b.open(s.url + "/ui/#/changes")
    b.sees("Live", "/light", "/heavy")
    expect(b.text().count("/heavy") < 20, "more than 2 MiB of it are there")
    s.put("/after", "1")
    b.sees("/after")
    streams = "etcd_debugging_mvcc_watch_stream_total 1\n"
    tap.wait_until(lambda: streams in s.http("GET", "/metrics")[2].decode(), 5, "an end of the other watches", 0.1)


@test(limit=120, soak=SLOW_BROWSER)
def who_may_only_read_is_told_so(b: Browser, s: Server) -> None:
    own = Server(rig.directory())
    own.put("/app/a", "for all to read")
    own.put("/secret", "hidden")
    for name in ("root", "reader"):
        own.ask("auth/role/add", name=name)
        own.ask("auth/user/add", name=name, password="pw")
        own.ask("auth/user/grant", user=name, role=name)
    own.ask("auth/role/grant", name="reader",
            perm={"permType": "READ", "key": coded("/app/"), "range_end": coded("/app1")})
    own.ask("auth/enable")
    try:
        b.open(own.url + "/ui/")
        b.type("Name", "reader")
        b.type("Password", "wrong")
        b.press(ENTER)
        b.sees("Name or password is wrong")
        b.type("Password", "pw")
        b.press(ENTER)
        b.find("/app/ …")  # and what comes behind it
        b.click("a")
        b.sees("for all to read", "Your user may read this key, and not change it.", "That is all.")
        expect(b.js("return [...document.querySelectorAll('.detail button')]"
                    ".filter(x => /Edit|Delete/.test(x.textContent)).every(x => x.disabled)"), "buttons")
        expect("secret" not in b.text(), "a key that is not for him")
        b.open(own.url + "/ui/#/keys//secret")
        b.sees("Your user may not do this.")
        expect(b.js("return document.cookie === '' && localStorage.length === 0"), "the token is kept")
        b.click("Sign out")
        b.sees("Sign in")
    finally:
        own.close()


@test(limit=120, soak=SLOW_BROWSER)
def a_phone_shows_all_without_scrolling_sideways(b: Browser, s: Server) -> None:
    key = "/phone/" + "a-long-name-" * 12
    s.put(key, "a long line " * 40)
    lease = s.ask("lease/grant", TTL=600)["ID"]
    s.ask("lock/lock", name=coded("job"), lease=lease)
    b.size(360, 740)
    try:
        for place, wanted in (("keys", "phone/"), ("keys/" + key, "That is all."), ("folder//phone/", "Last changes"),
                              ("changes", "Live"), ("leases", "job"), ("members", "this node")):
            b.open("about:blank")
            b.open("%s/ui/#/%s" % (s.url, place))
            b.sees(wanted)
            expect_equal(b.js("return document.documentElement.scrollWidth"), 360, "the width of " + place)
    finally:
        b.size(1280, 800)


@test(limit=120, soak=SLOW_BROWSER)
def nothing_is_asked_of_another_host(b: Browser, s: Server) -> None:
    b.log("performance")
    b.log("browser")
    for place in ("keys", "changes", "leases", "members"):
        b.open("about:blank")
        b.open("%s/ui/#/%s" % (s.url, place))
        b.find("Keys")
        b.js("return new Promise(done => setTimeout(done, 300))")
    asked: list[str] = []

    def enough() -> bool:
        messages = (json.loads(e["message"])["message"] for e in b.log("performance"))
        asked.extend(m["params"]["request"]["url"] for m in messages if m["method"] == "Network.requestWillBeSent")
        return len(asked) > 40
    tap.wait_until(enough, 8, "more than 40 requests", 0.1)
    expect_equal([url for url in asked if not url.startswith((s.url + "/", "about:", "data:"))], [], "requests elsewhere")
    expect_equal([e["message"] for e in b.log("browser") if e["level"] == "SEVERE"], [], "errors")


@test(limit=120)
def files_are_served_as_files(b: Browser, s: Server) -> None:
    status, fields, page = s.http("GET", "/ui/")
    expect_equal((status, fields["content-type"]), (200, "text/html; charset=utf-8"), "the page")
    expect_equal(s.http("HEAD", "/ui/"), (200, fields, b""), "its head")
    known, again, nothing = s.http("GET", "/ui/", If_None_Match=fields["etag"])
    expect_equal((known, nothing, again["etag"]), (304, b"", fields["etag"]), "what is known already")
    for name in re.findall(rb'(?:src|href)="([\w.]+)"', page):
        status, fields, _ = s.http("GET", "/ui/" + name.decode())
        kind = {"css": "text/css", "js": "text/javascript", "svg": "image/svg+xml"}[name.decode().rsplit(".")[-1]]
        expect(status == 200 and fields["content-type"].startswith(kind), "%s: %s" % (name, fields))
    expect_equal(s.http("GET", "/ui")[1]["location"], "/ui/", "the way there")
    expect_equal([s.http(*how)[0] for how in (("GET", "/ui/nothing"), ("POST", "/ui/"), ("GET", "/ui/../ui/"))],
                 [404, 405, 301], "what there is not")
    off = Server(rig.directory(), "--enable-ui=false")
    try:
        expect_equal(off.http("GET", "/ui/")[0], 404, "when it is off")
    finally:
        off.close()


@test(limit=120)
def a_form_of_another_site_changes_nothing(b: Browser, s: Server) -> None:
    """Danger: an administrator opens some page, and it writes in his name: his
    browser shows his certificate by itself."""
    body = json.dumps({"key": coded("/forged"), "value": ""})
    for kind in ("text/plain", "application/x-www-form-urlencoded", "multipart/form-data; boundary=x", ""):
        fields = {"Content_Type": kind} if kind else {}
        for origin in ("http://evil.example", "null"):
            status, _, answer = s.http("POST", "/v3/kv/put", body, Origin=origin, **fields)
            expect(status == 403 and b"another site" in answer, "%s from %s: %d" % (kind, origin, status))
    expect_equal(s.get("/forged"), None, "the key")
    expect_equal(s.http("POST", "/v3/kv/put", body, Origin=s.url)[0], 200, "from its own page")
    named = Server(rig.directory(), "--cors=http://good.example,%s" % s.url, "--host-whitelist=127.0.0.1")
    try:
        expect_equal([named.http("POST", "/v3/kv/put", body, Origin="http://%s.example" % name)[0] for name in ("good", "evil")],
                     [200, 403], "origins that are named, and not")
        expect_equal(named.http("GET", "/ui/", Host="evil.example")[0], 421, "another name for this host")
        key_page(b, named, "/forged")
        b.sees("The value is empty", "That is all.")
    finally:
        named.close()


if __name__ == "__main__":
    tap.main(__doc__, lambda _: Rig())

#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real ui" tier=ci seconds=600
"""The web page at /ui/, used in Chromium as an administrator uses it."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import pathlib
import re
import stat
import subprocess

from harness import ROOT, cluster, rig, tap
from harness.browser import CONTROL, END, ENTER, Browser
from harness.page import SLOW_BROWSER, PageHost, Rig, coded, compare_folder, key_page, put_many, rows
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

DOWN, RIGHT = "\ue015", "\ue014"
MARKUP = "<img src=x onerror=\"window.hurt=1\"><script>window.hurt=1</script>"


def search(b: Browser, text: str) -> None:
    b.type("Search keys", text)
    b.press(ENTER)


def put_file(s: PageHost, key: str, value: str, mode: int) -> int:
    """Writes a key with an attribute record (docs/internals/FORMATS.md). The mode is a varint of two bytes."""
    record = bytes([1, 2, 2, mode & 127 | 128, mode >> 7])
    return int(s.ask("kv/put", key=coded(key), value=coded(value), set_attrs=True, attrs=coded(record))["header"]["revision"])


@test(limit=120)
def the_tree_leads_to_a_value(b: Browser, s: PageHost) -> None:
    s.put("/config/", "")  # as a mount does
    s.put("/config/app/timeout", "thirty seconds")
    s.put("/config/retries", "5")
    b.open(s.url + "/ui/")
    b.click("config/")
    b.click("app/")
    b.click("timeout")
    b.sees("thirty seconds", "1 version", "14 bytes")
    expect("value of the directory key" not in b.text(), "a directory's marker is no key for people")
    s.put("/config/new", "x")
    b.find("new")  # by itself
    b.click("Changes")
    b.sees("/config/new", "created")
    s.ask("kv/deleterange", key=coded("/config/new"))
    b.sees("deleted")


@test(limit=120, soak=SLOW_BROWSER)
def changes_omit_the_reports_of_agents(b: Browser, s: PageHost) -> None:
    own = PageHost(rig.directory())
    with contextlib.closing(own):
        own.put("/deploy/web/stable", "1")
        put_many(own, ["/deploy/web/machines/m%d" % n for n in range(1100)])
        own.put("/last", "1")
        b.open(own.url + "/ui/#/changes")
        b.sees("2 changes since", "/deploy/web/stable", "/last")
        expect("machines/" not in b.text(), b.text())
        b.type("Key prefix", "/deploy/web/machines/")
        b.press(ENTER)
        b.sees("/deploy/web/machines/m1099")


@test(limit=120, soak=SLOW_BROWSER)
def a_member_that_is_down_is_named_in_every_view(b: Browser, s: PageHost) -> None:
    with cluster.running(cluster.members_of(rig.directory(), 3)) as (n1, _, n3):
        b.open(n1.url + "/ui/")
        n3.kill()
        for view in ("Keys", "Changes", "Locks", "Deploys"):
            b.click(view)
            b.sees("the member n3 is not connected", limit=30)
        b.click("Details")
        tap.wait_until(lambda: sorted(row.split()[0] for row in rows(b, "tbody tr")) == ["n1", "n2", "n3"], 10, "the rows")
        n3.start()
        tap.wait_until(lambda: "not connected" not in b.text(), 30, "the end of the warning", 0.1)


@test(limit=120)
def deployments_show_releases_and_reports_as_text(b: Browser, s: PageHost) -> None:
    own = PageHost(rig.directory())
    with contextlib.closing(own):
        b.open(own.url + "/ui/#/deploys")
        b.sees("There are no deployments")
        source = rig.directory()
        with open(source + "/file", "w") as f:
            f.write("one")
        for name in ("nginx", "haproxy"):
            subprocess.run([rig.keelfs(), "deploy", name, source, "--skip-offline", "-m", name + MARKUP, "--endpoints",
                            own.url], check=True, stdout=subprocess.DEVNULL)
        release = (own.get("/deploy/nginx/stable") or "").strip()
        report = "state: %s\nrelease: %s\nconfirmed: %s\nstep: 0\nerror: %s\n"
        own.put("/deploy/haproxy/machines/web1", report % ("idle", "original", "original", ""))
        own.put("/deploy/haproxy/machines/web2", report % ("idle", release, release, "") + "drift: changed file\n")
        b.sees("All services", "nginx" + MARKUP, "haproxy" + MARKUP, "1 behind, 1 drifted")
        b.click("nginx")
        b.sees(release[:8] + " (stable)", "via 127.0.0.1, keelfs", "No machine has an agent", "keelfs deploy nginx --release")
        for name, state, runs, error in (("web1", "idle", release, ""), ("web2", "failed", "original", MARKUP),
                                         ("web3", "idle", release, "x" * 5000), (MARKUP, MARKUP, MARKUP, "")):
            own.put("/deploy/nginx/machines/" + name, report % (state, runs, runs, error))
        own.put("/deploy/nginx/trial", "attempt: %s\nrelease: %s\nstep: 2\nmachines: web1\n" % ("0" * 16, "ab" * 32))
        b.sees("abababab is on trial on 1 machine")
        expect_equal([re.sub(r" [-\d ]*\d:\d\d:\d\d", "", row) for row in rows(b, "[aria-label=Machines] tbody tr")],
                     ["web1 %s as last reported" % release[:8], "web2 original failed " + MARKUP, "web3 unknown malformed"],
                     "the machines")
        expect(not b.js("return window.hurt || document.querySelector('main img')"), "a report became markup")


@test(limit=120, soak=SLOW_BROWSER)
def the_tree_obeys_the_keyboard(b: Browser, s: PageHost) -> None:
    s.put("/keyboard/a", "typed")
    b.open("about:blank")
    b.open(s.url + "/ui/#/folder//keyboard/")
    b.sees("1 key")
    b.js("document.querySelector('[aria-selected=true]').focus()")
    for key in (RIGHT, DOWN, ENTER):
        b.press(key)
    b.sees("typed")


@test(limit=120, soak=SLOW_BROWSER)
def the_tree_misses_no_change_while_it_is_read(b: Browser, s: PageHost) -> None:
    s.put("/slow/first", "")
    b.open("about:blank")
    b.open(s.url + "/ui/#/changes")
    b.sees("Live")
    b.js("""const fetched = window.fetch;
            window.lost = true;
            window.ranges = 0;
            window.fetch = async (path, ...rest) => {
              if (path !== '../v3/kv/range') {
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
    b.sees("The member does not respond.")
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
def folders_of_many_keys_come_in_pages(b: Browser, s: PageHost) -> None:
    names = ["/many/%04d/%d" % (n // 5, n % 5) for n in range(2200)]
    put_many(s, names)
    answer = s.ask("kv/range", key=coded("/many/"), range_end=coded("/many0"), keys_only=True, extended=True)
    expect_equal((len(answer["kvs"]), len(answer["extras"])), (2200, 2200), "keys, and what is known of them")
    b.open("about:blank")
    b.open(s.url + "/ui/")
    b.click("many/")
    b.find("0199/")
    expect("0200/" not in rows(b, ".tree .name"), "all at once")
    b.click("Show 200 more")
    b.find("0399/")
    b.click("Show 200 more")
    b.find("0439/")
    expect("Show 200 more" not in b.text(), "there are no more")


@test(limit=120)
def an_edit_is_saved_and_no_other_is_lost(b: Browser, s: PageHost) -> None:
    s.put("/edit", "one")
    key_page(b, s, "/edit")
    b.click("Edit")
    b.type("New value", "two\n")
    b.click("Save")
    b.sees("Saved as revision")
    expect_equal(s.get("/edit"), "two\n", "what was saved")
    b.click("Edit")
    b.type("New value", "mine")
    s.put("/edit", "theirs")
    b.sees("Another client changed this key")
    b.click("Save")
    b.sees("Another client changed this key", "theirs")
    expect_equal(s.get("/edit"), "theirs", "what somebody else has written")
    b.click("Keep mine")
    b.click("Save")
    # The notice of the first save may still be shown.
    tap.wait_until(lambda: s.get("/edit") == "mine", 30, "the replacement of the other change", pause=0.05)
    b.sees("Saved as revision")


@test(limit=120)
def a_late_response_does_not_close_the_editor(b: Browser, s: PageHost) -> None:
    s.put("/late", "one")
    key_page(b, s, "/late")
    b.sees("No older revisions.")
    b.js("""const fetched = window.fetch;
            const released = new Promise(done => { window.release = done; });
            window.fetch = async (path, ...rest) => {
              if (path === '../v3/kv/range') {
                window.isHeld = true;
                await released;
              }
              return fetched(path, ...rest);
            };""")
    s.put("/late", "theirs")
    tap.wait_until(lambda: b.js("return window.isHeld"), 8, "the page's read of the change", 0.05)
    b.click("Edit")
    b.type("New value", "mine")
    b.js("window.release()")
    b.sees("theirs")
    expect_equal(rows(b, ".CodeMirror-line"), ["mine"], "the editor's text")


@test(limit=120)
def broken_json_and_yaml_are_saved_only_after_a_warning(b: Browser, s: PageHost) -> None:
    b.log("browser")
    for key, language, good, broken in (("/syntax/a.json", "JSON", '{"a": 1}', '{"a": 1,}'),
                                        ("/syntax/a.yml", "YAML", "a: !include b\n---\nc: !Sub [d]\n", "a: [b")):
        s.put(key, "{}")
        key_page(b, s, key)
        b.click("Edit")
        b.type("New value", good)
        expect(rows(b, ".CodeMirror-line [class^=cm-]") and "1" in rows(b, ".CodeMirror-linenumber"), "colors and numbers")
        b.click("Save")
        b.sees("Saved as revision", "2 versions")
        b.click("Edit")
        b.type("New value", broken)
        b.click("Save")
        b.sees("This is not valid " + language)
        b.keys(ENTER)  # Cancel has the focus
        b.click("Save")
        b.find("Save anyway")
        expect_equal(s.get(key), good, "the value before the confirmation")
        b.click("Save anyway")
        b.sees("3 versions")
        expect_equal(s.get(key), broken, "the value after the confirmation")
    expect_equal([e["message"] for e in b.log("browser") if e["level"] == "SEVERE"], [], "violations of the policy")


@test(limit=120, soak=SLOW_BROWSER)
def json_is_checked_in_a_new_key_and_without_a_suffix(b: Browser, s: PageHost) -> None:
    s.put("/syntax/service", '{"port": 80}')
    key_page(b, s, "/syntax/service")
    b.click("Edit")
    b.type("New value", "{port: 80}")
    b.keys(ENTER, CONTROL)
    b.sees("This is not valid JSON")
    key_page(b, s, "")
    b.click("New key")
    b.type("Key", "/syntax/new.json")
    b.type("Value", "{")
    b.click("Create")
    b.find("Save anyway")
    expect_equal(s.get("/syntax/new.json"), None, "the key before the confirmation")
    b.click("Save anyway")
    tap.wait_until(lambda: s.get("/syntax/new.json") == "{", 8, "the new key", 0.05)


@test(limit=120, soak=SLOW_BROWSER)
def an_edit_keeps_the_line_endings(b: Browser, s: PageHost) -> None:
    for n, (stored, added) in enumerate((("a\nb", "\nc"), ("a\r\nb\r\n", "\r\nc"), ("a\r\nb", "\r\nc"),
                                         ("a\rb", "\rc"), ("\ufeffa\r\nb\rc\n\u2028\td \n", "\nc"))):
        s.put("/endings/%d" % n, stored)
        key_page(b, s, "/endings/%d" % n)
        b.click("Edit")
        b.keys(END, CONTROL)
        b.keys(ENTER + "c")
        b.click("Save")
        b.sees("Saved as revision")
        expect_equal(s.get("/endings/%d" % n), stored + added, "the saved value")


@test(limit=120, soak=SLOW_BROWSER)
def json_may_begin_with_a_byte_order_mark(b: Browser, s: PageHost) -> None:
    s.put("/marked.json", "\ufeff{}")
    key_page(b, s, "/marked.json")
    b.click("Edit")
    b.keys(ENTER)
    b.click("Save")
    b.sees("Saved as revision")
    expect_equal(s.get("/marked.json"), "\ufeff\n{}", "the saved value")


@test(limit=120)
def a_private_file_is_hidden_until_a_click(b: Browser, s: PageHost) -> None:
    def is_on_page(text: str) -> bool:
        return text in b.js("return document.body.textContent")

    put_file(s, "/hidden/directory/", "", 0o700)
    put_file(s, "/hidden/group", "for the group", 0o640)
    for key, mode in ("/hidden/key", 0o600), ("/hidden/directory/key", 0o644):
        first = put_file(s, key, "old secret", mode)
        put_file(s, key, "new secret", mode)
        key_page(b, s, key)
        b.click("Compare Revision %d with the newest" % first)
        b.find("Show the difference")
        expect(not is_on_page("secret"), b.text())
        b.click("Show the value")
        b.sees("new secret")
        expect(not is_on_page("old secret"), b.text())
        b.click("Show the difference")
        b.sees("-old secret")
    key_page(b, s, "/hidden/group")
    b.sees("for the group")


@test(limit=240, soak=SLOW_BROWSER)
def modes_owners_and_links_are_shown_and_survive_an_edit(b: Browser, s: PageHost) -> None:
    rig.need_fuse()
    rig.need_root("chown")
    with contextlib.closing(PageHost(rig.directory(), mounts=("m",))) as own:
        folder = own.mounts[0] + "/etc"
        os.mkdir(folder, 0o750)
        with open(folder + "/conf", "w") as file:
            file.write("old")
        os.chown(folder + "/conf", 4033, 4044)
        os.chmod(folder + "/conf", 0o2640)
        os.symlink("conf", folder + "/link")
        os.lchown(folder + "/link", 4005, 4006)
        os.mkfifo(folder + "/pipe", 0o600)
        before = {name: os.lstat(folder + "/" + name) for name in ("conf", "link", "pipe")}
        b.open(own.url + "/ui/#/folder//etc/")
        b.sees("Directory, mode 0750", "link → conf", "4033:4044", "4005:4006",
               *(stat.filemode(x.st_mode) for x in before.values()))

        def edit(name: str, label: str, text: str) -> None:
            key_page(b, own, "/etc/" + name)
            b.click("Edit")
            b.type(label, text)
            b.click("Save")

        edit("conf", "New value", "new")
        b.sees("Saved as revision", "File, mode 2640 (-rw-r-S---), owner 4033:4044")
        edit("link", "New link target", "")
        b.sees("A link target must have 1 to 4095 bytes")
        edit("link", "New link target", "../elsewhere")
        b.sees("Saved as revision", "Symbolic link, owner 4005:4006", "→ ../elsewhere")
        expect_equal((own.get("/etc/conf"), os.readlink(folder + "/link")), ("new", "../elsewhere"), "the edits")
        for name, old in before.items():
            new = os.lstat(folder + "/" + name)
            expect_equal((new.st_mode, new.st_uid, new.st_gid), (old.st_mode, old.st_uid, old.st_gid), name)
        key_page(b, own, "/etc/pipe")
        b.sees("A named pipe has no value.")
        expect("Edit" not in b.text(), "a pipe can be edited")

        key_page(b, own, "/etc/conf")
        b.click("Edit")
        os.chmod(folder + "/conf", 0o600)
        b.sees("Attributes changed from")
        b.click("Keep mine")
        b.click("Save")
        b.sees("Saved as revision")
        expect_equal(stat.S_IMODE(os.stat(folder + "/conf").st_mode), 0o600, "a mode that was set during the edit")
        own.put("/etc/link", "text")
        expect(stat.S_ISREG(os.lstat(folder + "/link").st_mode), "a put makes a link a file")
        key_page(b, own, "/etc/link")
        b.sees("File, default mode, default owner")


@test(limit=120, soak=SLOW_BROWSER)
def a_leader_is_named_by_its_machine(b: Browser, s: PageHost) -> None:
    with contextlib.closing(PageHost(rig.directory())) as own:
        own.put("/leaders/db/", "")
        with subprocess.Popen([rig.keelfs(), "--endpoints", own.url, "lock", "--fence", "--ttl=1h", "/leaders/db", "--",
                               "sh", "-c", "echo; cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as leader:
            leader.stdout.readline()
            b.open(own.url + "/ui/#/leases")
            b.sees(os.uname().nodename + ", lease ")


@test(limit=120, soak=SLOW_BROWSER)
def a_file_lock_is_one_row(b: Browser, s: PageHost) -> None:
    rig.need_fuse()
    rig.need_program("flock")
    with contextlib.closing(PageHost(rig.directory(), mounts=("a", "b"))) as own:
        own.put("/job", "")
        lockers = []

        def records() -> bytes:
            found = own.ask("kv/range", key=coded("\0keelfs/locks/"), range_end=coded("\0keelfs/locks0"))
            return b"".join(base64.b64decode(kv["value"]) for kv in found.get("kvs", []))
        try:
            for mount, word in zip(own.mounts, (b"has ", b"waits ")):
                lockers.append(subprocess.Popen(["flock", "-F", mount + "/job", "sleep", "600"]))
                tap.wait_until(lambda: word in records(), 10, "the lock's record", 0.05)
            b.open(own.url + "/ui/#/leases")
            b.sees("/job")
            expect_equal(rows(b, "[aria-label='Locks and elections'] tbody tr"),
                         ["/job " + " ".join("process %d on default (exclusive flock)" % p.pid for p in lockers)],
                         "the locks")
        finally:
            for locker in lockers:
                locker.kill()
                locker.wait()


@test(limit=120)
def a_scan_returns_each_match_once(b: Browser, s: PageHost) -> None:
    names = ["/scan/%04d/%s" % (n, "Needle" if n % 7 == 0 else "hay") for n in range(4500)]
    put_many(s, names)
    for text, limit in (("nEEdle", 100), ("", 2048), ("9/h", 0), ("absent", 1)):
        found: list[str] = []
        start, examined = coded("/scan/"), 0
        while start:
            part = s.ask("kv/range", key=start, range_end=coded("/scan0"), scan=True, key_contains=coded(text), limit=limit)
            expect(limit == 0 or len(part.get("kvs", [])) <= limit, "more keys than the limit")
            found += [base64.b64decode(kv["key"]).decode() for kv in part.get("kvs", [])]
            start, examined = part.get("next_key"), examined + int(part["count"])
        expect_equal((found, examined), ([name for name in names if text.lower() in name.lower()], len(names)), text)


@test(limit=300, soak=SLOW_BROWSER)
def search_finds_any_part_of_a_name(b: Browser, s: PageHost) -> None:
    with contextlib.closing(PageHost(rig.directory())) as own:
        put_many(own, ["/hosts/%05d/%s" % (n, "a" if n % 500 else "rare") for n in range(70000)] + ["/z/my-Nginx.conf"])
        part = own.ask("kv/range", key=coded("/"), range_end=coded("0"), scan=True, key_contains=coded("nginx"))
        expect(int(part["count"]) < 70000 and "next_key" in part, "one request examined every key")
        b.open(own.url + "/ui/")
        search(b, "nginx")
        b.sees("1 match in 70,001 keys.", "/z/my-Nginx.conf")
        search(b, "rare")
        b.sees("100 matches in the first 50,000 keys.")
        b.click("Continue search")
        b.sees("140 matches in 70,001 keys.")
        b.click("/hosts/00500/rare")
        b.sees("The value is empty.")
        search(b, "")
        b.find("hosts/")


@test(limit=120, soak=SLOW_BROWSER)
def changes_are_filtered_by_prefix(b: Browser, s: PageHost) -> None:
    with contextlib.closing(PageHost(rig.directory())) as own:
        own.put("/wanted/old", "")
        for _ in range(510):
            own.put("/noise", "")
        own.put("/wanted/new", "")
        put_many(own, ["/noise/%d" % n for n in range(1100)])
        b.open(own.url + "/ui/#/changes")
        b.type("Key prefix", "/wanted/")
        b.click("Filter")
        b.sees("/wanted/old", "2 changes since revision 1.")
        own.put("/noise", "")
        compacted = own.put("/wanted/live", "")
        b.sees("/wanted/live")
        expect("/noise" not in b.text(), "a change with another prefix")
        own.ask("kv/compaction", revision=compacted)
        b.js("location.reload()")
        b.sees("1 change since revision %d; older revisions have been compacted." % compacted)
        key_page(b, own, "/wanted/never")
        b.sees("This key has no history.")


@test(limit=180, soak=SLOW_BROWSER)
def authors_are_shown_to_readers_and_filter_changes(b: Browser, s: PageHost) -> None:
    with contextlib.closing(PageHost(rig.directory())) as own:
        own.put("/app/a", "")
        for name in ("root", "al", "alice", "<img>"):
            own.ask("auth/role/add", name=name)
            own.ask("auth/user/add", name=name, password="pw")
            own.ask("auth/user/grant", user=name, role=name)
            own.ask("auth/role/grant", name=name,
                    perm={"permType": "READWRITE", "key": coded("/app/"), "range_end": coded("/app0")})
        own.ask("auth/enable")
        for name, method, key in (("alice", "put", "/app/a"), ("al", "deleterange", "/app/a"), ("<img>", "put", "/app/a"),
                                  ("alice", "put", "/app/b"), ("root", "put", "/secret")):
            token = own.ask("auth/authenticate", name=name, password="pw")["token"]
            status = own.http("POST", "/v3/kv/" + method, json.dumps({"key": coded(key)}), Authorization=token)[0]
            expect_equal(status, 200, key)
        b.open(own.url + "/ui/#/keys//app/a")
        b.type("User name", "al")
        b.type("Password", "pw")
        b.press(ENTER)
        b.sees("No older revisions.")
        expect_equal(rows(b, ".history .author"), ["by <img>", "by al", "by alice", "by 127.0.0.1"], "the authors")
        b.click("alice")
        b.sees("member=default user=alice address=127.0.0.1")
        b.click("Changes")
        b.sees("5 changes since", "by <img>")
        expect("by root" not in b.text(), "the author of a key that the user may not read")
        expect(b.js("return !document.querySelector('main img')"), "an author became markup")
        for prefix, author, wanted in (("", "user=al", ["/app/a"]), ("", "ALIC", ["/app/b", "/app/a"]),
                                       ("/app/b", "alice 127.0", ["/app/b"]), ("", "root", [])):
            b.type("Key prefix", prefix)
            b.type("Author", author)
            b.click("Filter")
            b.sees("%d change%s since" % (len(wanted), "" if len(wanted) == 1 else "s"))
            expect_equal(rows(b, ".change .key"), wanted, "changes by " + author)


@test(limit=120, soak=SLOW_BROWSER)
def a_store_near_its_quota_gets_a_warning(b: Browser, s: PageHost) -> None:
    with contextlib.closing(PageHost(rig.directory(), "--quota-backend-bytes=%d" % (16 << 20), "--history-budget=off")) as own:
        b.open(own.url + "/ui/")
        b.sees("No keys")
        expect("Quota warning" not in b.text(), "a warning about an empty store")
        for n in range(55):  # 84 % of the quota
            own.put("/large/%d" % n, os.urandom(250 << 10))
        b.sees("Quota warning", "--history-budget", limit=20)


@test(limit=120, soak=SLOW_BROWSER, needs=["openssl"])
def an_expiring_certificate_gets_a_warning(b: Browser, s: PageHost) -> None:
    base = rig.directory()
    key, request, cert = base + "/key", base + "/request", base + "/cert"
    subprocess.run(["openssl", "req", "-new", "-newkey", "ed25519", "-nodes", "-subj", "/CN=old", "-keyout", key,
                    "-out", request], check=True, capture_output=True)
    subprocess.run(["openssl", "x509", "-req", "-in", request, "-key", key, "-days", "0", "-out", cert],
                   check=True, capture_output=True)
    urls = "https://127.0.0.1:0,http://127.0.0.1:0"
    with contextlib.closing(PageHost(base, "--listen-client-urls", urls, "--cert-file", cert, "--key-file", key)) as own:
        b.open(own.url + "/ui/")
        b.sees("Warning: the certificate 'CN=old'", "renew it", limit=20)


@test(limit=180, soak=SLOW_BROWSER)
def without_a_quorum_the_replica_is_shown(b: Browser, s: PageHost) -> None:
    urls = ["http://127.0.0.1:%d" % port for port in free_ports(2)]
    with contextlib.ExitStack() as stack:
        own, other = members = [stack.enter_context(contextlib.closing(PageHost(
            rig.directory(), "--name=n%d" % n, "--listen-peer-urls=" + url, "--initial-advertise-peer-urls=" + url,
            "--initial-cluster=n0=%s,n1=%s" % tuple(urls), start=False))) for n, url in enumerate(urls)]
        cluster.start_together(members)
        own.put("/app/a", "replicated")
        for name in ("root", "writer"):
            own.ask("auth/role/add", name=name)
            own.ask("auth/user/add", name=name, password="pw")
            own.ask("auth/user/grant", user=name, role=name)
        own.ask("auth/role/grant", name="writer",
                perm={"permType": "READWRITE", "key": coded("/app/"), "range_end": coded("/app0")})
        own.ask("auth/enable")
        b.open(own.url + "/ui/#/keys//app/a")
        b.type("User name", "writer")
        b.type("Password", "pw")
        b.press(ENTER)
        b.sees("replicated")

        def can_edit() -> bool:
            return bool(b.js("return [...document.querySelectorAll('button')]"
                             ".some(x => x.textContent === 'Edit' && !x.disabled)"))
        other.kill()
        b.sees("No quorum.", "own replica", limit=20)
        tap.wait_until(lambda: not can_edit(), 20, "a disabled Edit button", 0.1)
        b.js("document.body.replaceChildren(); location.reload()")
        b.sees("No quorum.", "replicated", "No older revisions.", limit=20)
        search(b, "pp/a")
        b.sees("1 match in 1 key.")
        for view, text in (("Changes", "1 change since"), ("Locks", "has no quorum"), ("Members", "not connected")):
            b.click(view)
            b.sees("No quorum.", text)
        b.js("location.hash = '#/keys//app/a'")
        other.start()
        tap.wait_until(lambda: can_edit() and "No quorum." not in b.text(), 30, "the end of the warning", 0.1)
        own.kill()
        b.sees("This member does not respond.")


@test(limit=120, soak=SLOW_BROWSER)
def what_was_typed_stays_while_another_key_is_looked_at(b: Browser, s: PageHost) -> None:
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
    b.sees("Another client changed this key", "theirs")
    b.click("Keep mine")
    b.click("Save")
    b.sees("Saved as revision")
    expect_equal(s.get("/typed/a"), "mine", "what was typed")
    b.click("Edit")  # and nothing is typed
    b.js("location.hash = '#/keys/%2Ftyped%2Fb'")
    b.sees("another")
    b.js("location.hash = '#/keys/%2Ftyped%2Fa'")
    b.sees("2 versions" if s.get("/typed/a") is None else "3 versions")


@test(limit=120, soak=SLOW_BROWSER)
def a_value_goes_back_and_a_deleted_one_returns(b: Browser, s: PageHost) -> None:
    first = s.put("/past/a", "a good value\nthe same")
    s.put("/past/a", "a bad value\nthe same")
    key_page(b, s, "/past/a")
    b.click("Compare Revision %d with the newest" % first)
    b.sees("-a good value", "+a bad value")
    b.click("Restore Revision %d" % first)
    b.sees("Restored revision %d as" % first)
    expect_equal(s.get("/past/a"), "a good value\nthe same", "the value")
    b.click("Delete")
    b.sees("Delete this key?")
    b.js("document.querySelector('dialog button.main').click()")
    b.sees("This key does not exist")
    expect_equal(s.get("/past/a"), None, "the key")
    b.click("Restore Revision %d" % first)
    b.sees("Restored revision %d as" % first)
    expect_equal(s.get("/past/a"), "a good value\nthe same", "the value")
    b.sees(", deleted", "Revision %d, created" % first, "No older revisions.")


@test(limit=120)
def going_back_restores_modes_and_directories(b: Browser, s: PageHost) -> None:
    """Records as docs/internals/FORMATS.md has them: inode number, mode, owner."""
    number, private, open_to_all = b"\x01\x01\x63", b"\x02\x02\xc0\x03\x03\x01\x07", b"\x02\x02\xed\x03"

    def make(key: str, record: bytes) -> int:
        return int(s.ask("kv/put", key=coded(key), value=coded("" if key.endswith("/") else "secret"), set_attrs=True,
                         attrs=coded(b"\x01" + record))["header"]["revision"])

    def record_of(key: str) -> tuple[bytes, str]:
        found = s.ask("kv/range", key=coded(key), extended=True)
        return base64.b64decode(found["extras"][0].get("attrs", ""))[1:], found["kvs"][0]["mod_revision"]

    def go_back() -> None:
        key_page(b, s, "/modes/f")
        b.click("Restore Revision %d" % revision)

    make("/modes/", private)
    revision = make("/modes/f", number + open_to_all)
    s.ask("kv/deleterange", key=coded("/modes/"), range_end=coded("/modes0"))
    make("/modes/", open_to_all)
    go_back()
    b.sees("more users can access the directory /modes/ now")
    expect_equal(s.get("/modes/f"), None, "a private file in an open directory")
    s.ask("kv/deleterange", key=coded("/modes/"))
    go_back()
    b.sees("Restored revision %d as" % revision)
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
    b.sees("Saved as revision")
    expect_equal(record_of("/modes/f")[0], private, "a file that was deleted while it was edited")


@test(limit=120, soak=SLOW_BROWSER)
def a_folder_is_compared_with_its_past(b: Browser, s: PageHost) -> None:
    s.put("/folder/kept", "1")
    s.put("/folder/gone", "text that was lost")
    before = s.put("/folder/other", "old")
    s.ask("kv/deleterange", key=coded("/folder/gone"))
    s.put("/folder/other", "new")
    b.open("about:blank")
    b.open(s.url + "/ui/#/folder//folder/")
    b.sees("Live")
    b.type("From revision", str(before))
    b.click("Compare")
    b.sees("2 keys differ", "deleted /folder/gone", "changed /folder/other")
    b.click("deleted /folder/gone")
    b.sees("-text that was lost")
    b.click("Restore /folder/gone to revision %d" % (before - 1))
    tap.wait_until(lambda: s.get("/folder/gone") == "text that was lost", 5, "its return")


@test(limit=120)
def a_folder_is_restored_in_one_revision(b: Browser, s: PageHost) -> None:
    def state() -> dict[str, tuple[str, str]]:
        found = s.ask("kv/range", key=coded("/undo/"), range_end=coded("/undo0"), extended=True)
        return {base64.b64decode(kv["key"]).decode(): (kv.get("value", ""), extra.get("attrs", ""))
                for kv, extra in zip(found["kvs"], found["extras"])}

    put_file(s, "/undo/private/", "", 0o700)
    put_file(s, "/undo/private/key", "secret", 0o644)
    put_file(s, "/undo/mode", "1", 0o644)
    s.put("/undo/rewritten", "same")
    before, old = s.put("/undo/conf", "good"), state()
    s.ask("kv/deleterange", key=coded("/undo/private/"), range_end=coded("/undo/private0"))
    put_file(s, "/undo/mode", "1", 0o666)
    for key, value in ("rewritten", "same"), ("conf", "bad"), ("new", ""), ("services/", ""):
        s.put("/undo/" + key, value)
    s.ask("kv/put", key=coded("/undo/services/web"), lease=s.ask("lease/grant", TTL=600)["ID"])
    compare_folder(b, s, "/undo/", before)
    b.sees("7 keys differ", "leaves 1 key with a lease alone")
    b.click("Restore 5 keys")
    last, changed = s.put("/undo/conf", "not seen"), state()
    b.click("Restore")
    b.sees("Another client changed /undo/conf in revision %d" % last)
    expect_equal(state(), changed, "the keys after a conflict")
    b.click("Cancel")
    b.click("Compare")
    b.click("Restore 5 keys")
    b.click("Restore")
    b.sees("Restored 5 keys as revision %d." % (last + 1))
    expect_equal(state(), {**old, "/undo/services/": ("", ""), "/undo/services/web": ("", "")}, "the restored keys")


@test(limit=120, soak=SLOW_BROWSER)
def a_restore_does_not_expose_a_file_written_after_the_comparison(b: Browser, s: PageHost) -> None:
    before = put_file(s, "/late/opened/", "", 0o755)
    for directory in "/late/opened/", "/late/new/":
        put_file(s, directory, "", 0o700)
    for directory, keys in ("/late/opened/", 2), ("/late/new/", 3):
        compare_folder(b, s, "/late/", before)
        b.click("Restore %d keys" % keys)
        put_file(s, directory + "key", "secret", 0o644)
        b.click("Restore")
        b.sees("Another client changed %skey" % directory)


@test(limit=180, soak=SLOW_BROWSER)
def a_restored_folder_has_its_links_kinds_and_owners(b: Browser, s: PageHost) -> None:
    rig.need_fuse()
    rig.need_root("chown")
    with contextlib.closing(PageHost(rig.directory(), mounts=("m",))) as own:
        def shell(script: str) -> str:
            return subprocess.check_output(["sh", "-ec", script], cwd=own.mounts[0], text=True)

        listing = "find d ! -type d -printf '%p %y %m %U %n %l\\n' -o -printf '%p %m %U\\n' | sort; grep -r . d | sort"
        shell("mkdir -p d/sub/deep; cd d; echo 1 >a; ln a b; echo 2 >sub/deep/c; ln -s a link; mkfifo pipe; echo 3 >file;"
              "echo 4 >key; chmod 600 key; chown 7 key; echo 5 >solo; echo 6 >pair; chmod 600 pair; ln pair pair2")
        before, old = int(shell("cat .keelfs/revision")), shell(listing)
        shell("cd d; echo x >a; mv sub moved; ln -sfn b link; rm pipe file; mkdir file; echo x >file/x;"
              "chmod 644 key; echo x >key; ln solo ../outside; echo x >solo; echo x >pair; touch ../mark")
        compare_folder(b, own, "/d/", before)
        b.click("Restore 17 keys")
        b.click("Restore")
        b.sees("Restored 17 keys")
        expect_equal(shell(listing), old, "the directory")
        expect_equal(shell("cat outside"), "x\n", "a later hard link outside the folder")
        expect_equal(shell("find d/a d/key -newer mark"), "d/a\nd/key\n", "files with a new modification time")


@test(limit=180, soak=SLOW_BROWSER)
def a_folder_is_not_restored_if_it_is_exposed(b: Browser, s: PageHost) -> None:
    put_file(s, "/opened/", "", 0o700)
    put_file(s, "/opened/sub/kept", "", 0o644)
    before = put_file(s, "/opened/sub/key", "secret", 0o644)
    put_file(s, "/opened/sub/key", "public", 0o644)
    put_file(s, "/opened/", "", 0o755)
    compare_folder(b, s, "/opened/sub/", before)
    b.click("Restore 1 key")
    b.click("Restore")
    b.sees("more users can access the directory /opened/ now")
    expect_equal(s.get("/opened/sub/key"), "public", "the value")
    compare_folder(b, s, "/opened/", before)  # this closes the directory too
    b.click("Restore 2 keys")
    b.click("Restore")
    b.sees("Restored 2 keys")
    expect_equal(s.get("/opened/sub/key"), "secret", "the value")


@test(limit=120, soak=SLOW_BROWSER)
def what_mounts_keep_is_not_in_the_way(b: Browser, s: PageHost) -> None:
    before = s.put("/made/file", "1")
    s.put("/made/", "")  # the directory
    s.put("\0keelfs/note", "1")
    s.put("/made/file", "2")
    b.open("about:blank")
    b.open(s.url + "/ui/#/folder/")
    b.sees("Live")
    b.type("From revision", str(before))
    b.click("Compare")
    b.sees("2 keys differ", "created /made/", "changed /made/file")
    search(b, "/made/")
    b.sees("2 matches in")
    search(b, "keelfs/note")
    b.sees("0 matches in")


@test(limit=120)
def markup_stays_text(b: Browser, s: PageHost) -> None:
    """Danger: a user who may write a key runs a script with the permissions of the user who views it."""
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
def bytes_and_large_values_are_no_burden(b: Browser, s: PageHost) -> None:
    s.put("/bytes", b"\x00\xff\x10end")
    key_page(b, s, "/bytes")
    b.sees("00 ff 10 65 6e 64", "is binary")
    s.put("/large", "x" * 1000000)
    key_page(b, s, "/large")
    b.sees("Only the beginning is shown", "977 KiB")
    expect(len(b.text()) < 100000, "all of it is on the page")


@test(limit=120, soak=SLOW_BROWSER)
def a_list_of_changes_reads_no_values(b: Browser, s: PageHost) -> None:
    with contextlib.closing(PageHost(rig.directory())) as own:
        for _ in range(60):
            own.put("/heavy", "x" * 100000)
        own.put("/light", "1")
        b.open("about:blank")
        b.open(own.url + "/ui/")
        b.js("const parse = JSON.parse; window.parsed = 0; JSON.parse = text => (window.parsed += text.length, parse(text))")
        b.click("Changes")
        b.sees("Live", "/light", "/heavy", "61 changes")
        expect(0 < b.js("return window.parsed") < 1 << 20, "the page has read the values")
        own.put("/after", "1")
        b.sees("/after")
        b.click("Keys")
        streams = "etcd_debugging_mvcc_watch_stream_total 1\n"
        tap.wait_until(lambda: streams in own.http("GET", "/metrics")[2].decode(), 5, "an end of the other watches", 0.1)


@test(limit=120, soak=SLOW_BROWSER)
def who_may_only_read_is_told_so(b: Browser, s: PageHost) -> None:
    own = PageHost(rig.directory())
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
        b.type("User name", "reader")
        b.type("Password", "wrong")
        b.press(ENTER)
        b.sees("The user name or password is wrong")
        b.type("Password", "pw")
        b.press(ENTER)
        b.find("/app/ …")  # and what comes behind it
        b.click("a")
        b.sees("for all to read", "You have read-only access to this key.", "No older revisions.")
        expect(b.js("return [...document.querySelectorAll('.detail button')]"
                    ".filter(x => /Edit|Delete/.test(x.textContent)).every(x => x.disabled)"), "buttons")
        expect("secret" not in b.text(), "a key that is not for him")
        search(b, "e")
        b.sees("0 matches in 1 key.")
        search(b, "pp/")
        b.sees("1 match in 1 key.")
        token = own.ask("auth/authenticate", name="reader", password="pw")["token"]
        everything = json.dumps({"key": coded("\0"), "range_end": coded("\0"), "scan": True, "key_contains": coded("e")})
        expect_equal(own.http("POST", "/v3/kv/range", everything, Authorization=token)[0], 403, "a scan of other keys")
        b.open(own.url + "/ui/#/changes//")
        b.sees("/app/a", "1 change since")
        b.open(own.url + "/ui/#/keys//secret")
        b.sees("Permission denied.")
        expect(b.js("return document.cookie === '' && localStorage.length === 0"), "the token is kept")
        b.click("Sign out")
        b.sees("Sign in")
    finally:
        own.close()


@test(limit=120, soak=SLOW_BROWSER)
def a_phone_shows_all_without_scrolling_sideways(b: Browser, s: PageHost) -> None:
    key = "/phone/" + "a-long-name-" * 12
    s.put(key, "a long line " * 40)
    lease = s.ask("lease/grant", TTL=600)["ID"]
    s.ask("lock/lock", name=coded("job"), lease=lease)
    b.size(360, 740)
    try:
        for place, wanted in (("keys", "phone/"), ("keys/" + key, "No older revisions."), ("folder//phone/", "Recent changes"),
                              ("changes", "Live"), ("leases", "job"), ("members", "this member")):
            b.open("about:blank")
            b.open("%s/ui/#/%s" % (s.url, place))
            b.sees(wanted)
            expect_equal(b.js("return document.documentElement.scrollWidth"), 360, "the width of " + place)
        expect_equal(b.js("return getComputedStyle(document.querySelector('td'), '::before').content"), '"Role"', "a label")
    finally:
        b.size(1280, 800)


@test(limit=120, soak=SLOW_BROWSER)
def nothing_is_asked_of_another_host(b: Browser, s: PageHost) -> None:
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
def files_are_served_as_files(b: Browser, s: PageHost) -> None:
    status, fields, page = s.http("GET", "/ui/")
    expect_equal((status, fields["content-type"]), (200, "text/html; charset=utf-8"), "the page")
    expect_equal(s.http("HEAD", "/ui/"), (200, fields, b""), "its head")
    known, again, nothing = s.http("GET", "/ui/", If_None_Match=fields["etag"])
    expect_equal((known, nothing, again["etag"]), (304, b"", fields["etag"]), "what is known already")
    for name in re.findall(rb'(?:src|href)="([\w.]+)"', page):
        status, fields, _ = s.http("GET", "/ui/" + name.decode())
        kind = {"css": "text/css", "js": "text/javascript", "svg": "image/svg+xml"}[name.decode().rsplit(".")[-1]]
        expect(status == 200 and fields["content-type"].startswith(kind), "%s: %s" % (name, fields))
    sources = [path for path in pathlib.Path(ROOT, "api/ui").iterdir() if path.suffix in (".html", ".css", ".js", ".svg")]
    expect_equal([path.name for path in sources if s.http("GET", "/ui/" + path.name)[2] != path.read_bytes()], [],
                 "the files that api/ui/files.c does not embed whole")
    expect_equal(s.http("GET", "/ui")[1]["location"], "ui/", "the way there")
    expect_equal([s.http(*how)[0] for how in (("GET", "/ui/nothing"), ("POST", "/ui/"), ("GET", "/ui/../ui/"))],
                 [404, 405, 301], "what there is not")
    off = PageHost(rig.directory(), "--enable-ui=false")
    try:
        expect_equal(off.http("GET", "/ui/")[0], 404, "when it is off")
    finally:
        off.close()


@test(limit=120)
def a_form_of_another_site_changes_nothing(b: Browser, s: PageHost) -> None:
    """Danger: another site's page writes as the administrator, whose browser presents the client certificate
    automatically."""
    body = json.dumps({"key": coded("/forged"), "value": ""})
    for kind in ("text/plain", "application/x-www-form-urlencoded", "multipart/form-data; boundary=x", ""):
        fields = {"Content_Type": kind} if kind else {}
        for origin in ("http://evil.example", "null"):
            status, _, answer = s.http("POST", "/v3/kv/put", body, Origin=origin, **fields)
            expect(status == 403 and b"cross-origin request refused" in answer, "%s from %s: %d" % (kind, origin, status))
    expect_equal(s.get("/forged"), None, "the key")
    expect_equal(s.http("POST", "/v3/kv/put", body, Origin=s.url)[0], 200, "from its own page")
    named = PageHost(rig.directory(), "--cors=http://good.example,%s" % s.url, "--host-whitelist=127.0.0.1")
    try:
        expect_equal([named.http("POST", "/v3/kv/put", body, Origin="http://%s.example" % name)[0] for name in ("good", "evil")],
                     [200, 403], "origins that are named, and not")
        expect_equal(named.http("GET", "/ui/", Host="evil.example")[0], 421, "another name for this host")
        key_page(b, named, "/forged")
        b.sees("The value is empty", "No older revisions.")
    finally:
        named.close()


if __name__ == "__main__":
    tap.main(__doc__, lambda _: Rig())

#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real ui_history" tier=ci seconds=600
"""The web page's undo, restore, editor and tree on slow links and beside other writers, and the processes that the
member starts for the page."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import pathlib
import select
import socket
from typing import Any

from harness import change_examples, remote, rig, tap
from harness.browser import CONTROL, ENTER, Browser
from harness.change_examples import LISTING, shell
from harness.page import (SLOW_BROWSER, PageHost, Rig, add_users, click_undo, coded, key_page, log_in,
                          mounted, put_many, rows, sign_in, three_members)
from harness.tap import expect, expect_equal, test

TAB = "\ue004"
# Holds the next request whose body matches arguments[0], until release() is called.
HOLD_REQUEST = """const [fetched, pattern] = [window.fetch, new RegExp(arguments[0])];
    window.release = null;
    window.fetch = async (path, options) => {
      if (pattern.test(options.body)) {
        window.fetch = fetched;
        await new Promise(done => { window.release = done; });
      }
      return fetched(path, options);
    };"""
# Loses the reply to an undo, or if the page sends the transactions itself, to the third of them.
LOSE_REPLY = """const fetched = window.fetch;
    let writes = 0;
    window.fetch = async (path, options) => {
      const response = await fetched(path, options);
      if (options.body?.includes('"UNDO"') || (options.body?.includes('request_put') && ++writes === 3)) {
        window.fetch = fetched;
        throw new TypeError('no network');
      }
      return response;
    };"""
IS_IN_WINDOW = """const box = document.querySelector(arguments[0])?.getBoundingClientRect();
    return !!box && box.top >= 0 && box.bottom <= innerHeight"""


def folder(prefix: str) -> dict[str, str]:
    return {"key": coded(prefix), "range_end": coded(prefix[:-1] + "0")}


def task(s: PageHost, token: str = "", **request: Any) -> tuple[Any, str]:
    """Returns the result, which is None after a failure, and the messages."""
    status, _, body = s.http("POST", "/v3/page/history", json.dumps(request), Authorization=token)
    expect_equal(status, 200, body)
    last = json.loads(body.splitlines()[-1])["result"]
    result, messages = (base64.b64decode(last.get(name, "")) for name in ("json", "messages"))
    return json.loads(result or "null"), messages.decode()


def start_task(s: PageHost, token: str = "", **request: Any) -> socket.socket:
    connection, body = socket.create_connection(("127.0.0.1", s.port)), json.dumps(request)
    connection.sendall(("POST /v3/page/history HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: %s\r\nContent-Length: %d\r\n\r\n%s"
                        % (token, len(body), body)).encode())
    return connection


def count_refused(connections: list[socket.socket]) -> int:
    answered = select.select(connections, [], [], 0)[0]
    return sum(one.recv(12, socket.MSG_PEEK) == b"HTTP/1.1 429" for one in answered)


def task_processes(s: PageHost) -> dict[str, bytes]:
    """Returns the command lines of the member's children that run a task, by process ID."""
    found = {}
    for children in pathlib.Path("/proc/%d/task" % s.process.pid).glob("*/children"):
        with contextlib.suppress(OSError):
            found.update({pid: pathlib.Path("/proc", pid, "cmdline").read_bytes() for pid in children.read_text().split()})
    return {pid: line for pid, line in found.items() if b"page-task" in line}


def count_keys(s: PageHost, prefix: str) -> int:
    return int(s.ask("kv/range", count_only=True, **folder(prefix)).get("count", 0))


def remove_files(s: PageHost, prefix: str, count: int) -> int:
    """Creates that many keys, and returns the revision that deletes them."""
    put_many(s, [prefix + "%04d" % n for n in range(count)])
    return int(s.ask("kv/deleterange", **folder(prefix))["header"]["revision"])


def search(b: Browser, text: str, *wanted: str) -> None:
    b.type("Search keys", text)
    b.press(ENTER)
    tap.wait_until(lambda: rows(b, ".results li .key") == list(wanted) and "Searching" not in b.text(), 8, repr(text))


# --- the member's child processes ---

@test(limit=120)
def a_task_has_the_rights_and_the_name_of_its_caller(b: Browser, s: PageHost) -> None:
    """Danger: the task reads or writes as the member, or as the user in the member's environment."""
    os.environ["ETCDCTL_USER"] = "root:pw"
    try:
        own = PageHost(rig.directory())
    finally:
        del os.environ["ETCDCTL_USER"]
    with contextlib.closing(own):
        good = own.put("/app/conf", "good")
        own.put("/secret/conf", "good")
        bad, secret = own.put("/app/conf", "bad"), own.put("/secret/conf", "bad")
        add_users(own, "/app/")
        token = log_in(own, "app")
        for other, status in (("", 400), ("forged.1", 401)):
            expect_equal(own.http("POST", "/v3/page/history", json.dumps(folder("/app/")), Authorization=other)[0], status)
        for request in ({}, {"action": "UNDO", "last": secret}, {"action": "COMPARE", "to": good},
                        {"action": "RESTORE", "to": good, "compared": secret}):
            for prefix in ("/", "/secret/"):
                result, messages = task(own, token, **request, **folder(prefix))
                expect(result is None and "permission denied" in messages, "%s in %s: %s" % (request, prefix, messages))
        expect_equal(task(own, token, action="UNDO", last=bad, **folder("/app/"))[0]["revision"], secret + 1)
        expect_equal(task(own, token, **folder("/app/"))[0]["changes"][0]["author"],
                     "member=default user=app address=127.0.0.1 reported: program=keelfs-undo-%d" % bad)


@test(limit=120)
def a_key_in_a_task_is_never_a_flag_or_a_path(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        shell("echo good >f; echo bad >f", own.mounts[0])
        last = own.put("/other", "")
        path = own.mounts[0] + "/f"
        expect_equal(task(own, key=coded(path))[0]["changes"], [], "the changes of a path on the mount")
        for key in (b"--help", b"$(id) 'x\n", b"a\0b", b"\xff\xff"):
            put = [own.ask("kv/put", key=coded(key), value=coded(value))["header"]["revision"] for value in ("good", "bad")]
            expect(task(own, action="UNDO", key=coded(key), last=put[1])[0], key)
            expect_equal(own.ask("kv/range", key=coded(key))["kvs"][0]["value"], coded("good"), key)
        for request in ({}, {"action": 9, "key": coded("/f")}, {"action": "UNDO", "key": coded("/f"), "last": -1},
                        {"action": "RESTORE", "key": coded("/f")}, {"action": "COMPARE", "key": coded("/f"), "to": last + 99},
                        {"action": "RESTORE", "to": 1, "has_value": True, **folder("/")}):
            result, messages = task(own, **request)
            expect(result is None and messages.startswith("Error: ") and "process has ended" not in messages, (request, messages))
        expect_equal(own.get("/f"), "bad\n")


@test(limit=120)
def the_commands_in_a_refusal_do_what_they_promise(b: Browser, s: PageHost) -> None:
    _, refused, later = (s.put("/advice/conf", text) for text in ("good", "bad", "later"))
    for where in folder("/advice/"), {"key": coded("\0"), "range_end": coded("\0")}:
        messages = task(s, action="PLAN_UNDO", last=refused, **where)[1]
        for purpose, outcome in (("undo that first", "would undo %d" % later), ("preview a revert", "would revert 1 key")):
            words = change_examples.printed_command(messages, purpose)
            done = remote.run("--endpoints", s.url, words[0], "--dry-run", *words[1:])
            expect(outcome in done.stdout, "%s: %s" % (words, done.stdout + done.stderr))


@test(limit=120)
def tasks_are_limited_in_number_and_end_with_their_requests(b: Browser, s: PageHost) -> None:
    """Without a quorum, a task waits in its first read."""
    def status() -> Any:
        return json.loads(own.http("POST", "/v3/maintenance/status", "{}", Authorization=root)[2])

    with three_members() as (own, *others):
        add_users(own)
        app, root = log_in(own, "app"), log_in(own, "root")
        for other in others:
            other.kill()
        tap.wait_until(lambda: "leader" not in status(), 30, "the loss of the leader")
        with contextlib.ExitStack() as stack:
            # The member may read these in any order, so any one of them is the one too many.
            connections = [stack.enter_context(start_task(own, app, **folder("/"))) for _ in range(17)]
            tap.wait_until(lambda: count_refused(connections), 10, "a refusal")
            tap.wait_until(lambda: len(task_processes(own)) == 2, 10, "two processes")
            expect_equal(set(task_processes(own).values()), {b"keelfs\0page-task\0"}, "the command lines")
            expect(not any(app.encode() in pathlib.Path("/proc", pid, "environ").read_bytes() for pid in task_processes(own)),
                   "the token is in the environment")
            expect_equal(count_refused(connections), 1, "the refused tasks")
            expect_equal(task(own, root, serializable=True, **folder("/"))[0]["changes"], [], "another user's list")
            expect(len(task_processes(own)) <= 2, "one user has more than half of the processes")
        tap.wait_until(lambda: not task_processes(own), 10, "the end of the processes")


@test(limit=120)
def an_undo_goes_on_when_its_connection_is_lost(b: Browser, s: PageHost) -> None:
    removed = remove_files(s, "/lost/", 3000)
    with start_task(s, action="UNDO", last=removed, **folder("/lost/")):
        tap.wait_until(lambda: count_keys(s, "/lost/") > 0, 30, "the first write", 0.001)
    tap.wait_until(lambda: count_keys(s, "/lost/") == 3000, 30, "the last write")
    expect_equal(task(s, action="UNDO", last=removed, **folder("/lost/"))[0]["revision"], 0, "a repeated undo")


# --- undo and restore ---

@test(limit=120)
def a_restore_turns_no_file_into_a_directory_or_the_reverse(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        root = own.mounts[0]
        old = int(shell("mkdir e; echo old >e/x; cat .keelfs/revision; rm -r e; echo live >e", root))
        file = int(shell("echo old >f; cat .keelfs/revision", root))
        key_page(b, own, "/f")
        b.click("Edit")
        b.keys("mine")
        before = shell("rm f; mkdir f; " + LISTING, root)
        b.click("Keep mine")
        b.click("Save")
        b.sees("/f is now a directory")
        for key, revision, why in (("/e/x", old, "/e is now a file"), ("/f", file, "/f is now a directory")):
            b.js("notice.replaceChildren(); location.hash = '#/keys/%s'" % key)
            b.click("Restore Revision %d" % revision)
            tap.wait_until(lambda: why in rows(b, "#notice")[0], 8, why)
        b.click("Cancel")
        b.click("Discard")
        b.js("location.hash = '#/folder//e/'")
        b.sees("Live")
        b.type("From revision", str(old))
        b.click("Compare")
        b.click("Restore 2 keys")
        b.click("Restore")
        b.sees("/e is now a file")
        expect_equal(shell(LISTING, root), before)


@test(limit=120, soak=SLOW_BROWSER)
def an_undo_continues_after_a_lost_reply(b: Browser, s: PageHost) -> None:
    removed = remove_files(s, "/reply/", 200)
    b.open("about:blank")
    b.open(s.url + "/ui/#/folder//reply/")
    click_undo(b, removed)
    b.sees("restores 200 keys")
    b.js(LOSE_REPLY)
    b.click("Undo")
    b.sees("does not respond")
    b.click("Undo")
    b.sees("Undid change %d " % removed)
    expect_equal(count_keys(s, "/reply/"), 200)


@test(limit=240, soak=SLOW_BROWSER)
def an_undo_over_a_slow_link_is_one_change(b: Browser, s: PageHost) -> None:
    removed = remove_files(s, "/distant/", 150)
    b.open("about:blank")
    b.open(s.url + "/ui/#/folder//distant/")
    click_undo(b, removed)
    b.sees("restores 150 keys")
    b.js("""const fetched = window.fetch;
        window.fetch = (...request) => new Promise(done => setTimeout(done, 1100)).then(() => fetched(...request))""")
    b.click("Undo")
    b.sees("Undid change %d " % removed, limit=60)
    changes = change_examples.changes(s.url, "/distant/", "--since", str(removed))
    expect_equal([len(change["files"]) for change in changes], [150], "the files of each change")


@test(limit=120)
def one_button_undoes_all_parts_of_a_removal(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        root = own.mounts[0]
        before = shell("mkdir sites; echo good | tee sites/{10..33} >/dev/null; cd sites; " + LISTING, root)
        shell("for n in {10..32..2}; do rm sites/$n sites/$((n + 1)); date >stamp$n; done; rm -r sites", root)
        last = change_examples.changes(own.url, "/")[0]
        b.open(own.url + "/ui/#/folder//")
        b.point("Undo all parts of change %d" % last["number"])
        b.click_in_place()
        b.sees("Undo changes ")
        expect_equal(len(rows(b, "dialog .parts li")), 13, "the parts, of which the list shows only five")
        b.click("Undo")
        b.sees("Undid changes ", "(undone by")
        expect_equal((shell(LISTING, root + "/sites"), len(os.listdir(root))), (before, 13))
        tap.wait_until(lambda: not rows(b, "[aria-label='Undo all parts of change %d']" % last["number"]), 8, "no button")


@test(limit=120, soak=SLOW_BROWSER)
def a_user_with_several_ranges_lists_undoes_and_restores_each(b: Browser, s: PageHost) -> None:
    keys = ("/app/conf", "/one", "/web1/conf", "/x/b")
    with contextlib.closing(PageHost(rig.directory())) as own:
        good = max(own.put(key, "good") for key in keys)
        numbers = [own.put(key, "bad") for key in (*keys, "/secret", "/x/z")]
        add_users(own, "/app/")
        for words in (("/one",), ("--prefix", "/web"), ("/x/a", "/x/m")):
            remote.run("--endpoints", own.url, "--user=root:pw", "role", "grant-permission", "app", "readwrite", *words,
                       check=True)
        b.open(own.url + "/ui/#/changes")
        sign_in(b)
        b.sees("8 changes since")
        for number in numbers[:len(keys)]:
            click_undo(b, number)
            b.click("Undo")
            b.sees("Undid change %d " % number)
        token = log_in(own, "app")
        for start, end in (("/one", "/one\0"), ("/web", "/wec"), ("/x/a", "/x/m")):
            where = {"key": coded(start), "range_end": coded(end)}
            expect_equal(task(own, token, action="COMPARE", to=good, **where)[0]["count"], 0, start)
            done, _ = task(own, token, action="RESTORE", to=numbers[-1], compared=numbers[-1] + 4, **where)
            expect_equal(done["keys"], 1, start)


# --- the editor, comparisons and the tree ---

@test(limit=120, soak=SLOW_BROWSER)
def a_late_comparison_does_not_replace_a_newer_one(b: Browser, s: PageHost) -> None:
    first, second, _ = (s.put("/race", text) for text in ("first", "second", "third"))
    key_page(b, s, "/race")
    b.sees("No older revisions.")
    b.js(HOLD_REQUEST, '^(?!.*keys_only).*"revision":%d[,}]' % first)
    b.click("Compare Revision %d with the newest" % first)
    tap.wait_until(lambda: b.js("return !!window.release"), 8, "the first comparison")
    b.click("Compare Revision %d with the newest" % second)
    b.sees("-second")
    b.js("release()")
    s.put("/race", "fourth")  # the page needs more requests for this than for the rest of the comparison
    b.sees("4 versions", "Revision %d (current)" % (second + 2))
    expect_equal(rows(b, "del"), ["-second"])


@test(limit=120, soak=SLOW_BROWSER)
def a_refused_save_is_visible_below_a_long_text(b: Browser, s: PageHost) -> None:
    text = "line\n" * 200
    s.put("/long", text)
    key_page(b, s, "/long")
    b.click("Edit")
    b.keys("mine")
    s.put("/long", text + "theirs\n")
    b.sees("Another client changed this key")
    expect(not b.js(IS_IN_WINDOW, ".conflict"), "the editor does not fill the window")
    b.keys(ENTER, CONTROL)
    tap.wait_until(lambda: b.js(IS_IN_WINDOW, ".conflict"), 8, "the conflict in the window")
    expect("not saved" in rows(b, "#notice")[0], b.text())


@test(limit=120, soak=SLOW_BROWSER)
def a_slow_save_upload_or_restore_shows_that_it_runs(b: Browser, s: PageHost) -> None:
    first = s.put("/waiting", "one")
    upload = pathlib.Path(rig.directory(), "upload")
    upload.write_text("x" * (1 << 20))
    key_page(b, s, "/waiting")
    for label, text, sign, versions in (("New value", "two", "Saving…", 2),
                                        ("Or upload a file", str(upload), "Saving 1.0 MiB…", 3)):
        b.click("Edit")
        b.type(label, text)
        b.js(HOLD_REQUEST, "request_put")
        b.click("Save")
        b.sees(sign)
        expect(b.js("return arguments[0].disabled", b.find("Cancel")), "Cancel offers to discard an edit that is being saved")
        b.js("release()")
        b.sees("%d versions" % versions)
    b.js(HOLD_REQUEST, "RESTORE")
    b.click("Restore Revision %d" % first)
    b.sees("Restoring revision %d…" % first)
    b.js("release()")
    b.sees("Restored revision %d as" % first)


@test(limit=120, soak=SLOW_BROWSER)
def tab_enters_the_tree_after_the_selected_key_is_removed(b: Browser, s: PageHost) -> None:
    put_many(s, ["/focus/gone", "/focus/kept"])
    key_page(b, s, "/focus/gone")
    tap.wait_until(lambda: rows(b, "[aria-selected=true] .name") == ["gone"], 8, "the selection")
    s.ask("kv/deleterange", key=coded("/focus/gone"))
    tap.wait_until(lambda: "gone" not in rows(b, ".row .name"), 8, "the removal")
    b.js("arguments[0].focus()", b.find("Search keys"))
    b.keys(TAB * 3)  # past the buttons Search and New key
    expect_equal(b.js("return document.activeElement.title"), "/focus/", "the focused row")


@test(limit=120, soak=SLOW_BROWSER)
def search_takes_any_case_spaces_around_a_name_and_a_path(b: Browser, s: PageHost) -> None:
    put_many(s, ["/names/ÄRGER.conf", "/names/burger.conf", "/names/ФАЙЛ"])
    key_page(b, s, "")
    for text, key in (("ärger", "/names/ÄRGER.conf"), (" burger.conf ", "/names/burger.conf"), ("файл", "/names/ФАЙЛ"),
                      ("/cluster/names/burger", "/names/burger.conf")):
        search(b, text, key)


@test(limit=120, soak=SLOW_BROWSER)
def a_text_with_a_latin_1_byte_is_shown_and_compared_as_text(b: Browser, s: PageHost) -> None:
    first = s.put("/latin", b"# caf\xe9 \xc3\xa4\nport = 80\n")
    s.put("/latin", b"# caf\xe9 \xc3\xa4\nport = 81\n")
    key_page(b, s, "/latin")
    b.sees("# caf\\xe9 ä\nport = 81", "not UTF-8")
    b.click("Compare Revision %d with the newest" % first)
    b.sees("-port = 80")


@test(limit=120, soak=SLOW_BROWSER)
def a_key_far_into_its_folder_is_selected(b: Browser, s: PageHost) -> None:
    put_many(s, ["/far/%03d/key" % n for n in range(450)])
    key_page(b, s, "/far/420/key")
    tap.wait_until(lambda: b.js("return document.querySelector('[aria-selected=true]')?.title") == "/far/420/key", 8,
                   "the selection")
    expect("200/" not in rows(b, ".row .name"), "the tree has read all entries before it")
    for last in ("399/", "449/"):
        b.click("Show 200 more")
        b.find(last)
    expect_equal(b.js("return [...document.querySelectorAll('[title^=\"/far/\"][aria-level=\"4\"]')].map(row => row.title)"),
                 ["/far/%03d/" % n for n in range(450)])


@test(limit=120, soak=SLOW_BROWSER)
def a_comparison_has_line_numbers(b: Browser, s: PageHost) -> None:
    lines = ["line %d\n" % n for n in range(1, 21)]
    first = s.put("/numbered", "".join(lines))
    s.put("/numbered", "".join(["new\n", *lines[:11], *lines[12:]]))
    key_page(b, s, "/numbered")
    b.click("Compare Revision %d with the newest" % first)
    b.sees("-line 12")
    expect_equal(b.js("""return [...document.querySelectorAll('ins, del, del + .line')].map(line =>
        ['::before', '::after'].map(side => getComputedStyle(line, side).content.replaceAll('"', '')))"""),
                 [["", "1"], ["12", ""], ["13", "13"]])


if __name__ == "__main__":
    tap.main(__doc__, lambda _: Rig())

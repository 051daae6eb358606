#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real ui_work" tier=ci seconds=600
"""No click on the web page loses or reverses work, its comparisons are right, and it restores what a command restores."""

from __future__ import annotations

import contextlib
import os
import time

from harness import change_examples, remote, rig, stock_etcd, tap
from harness.browser import CONTROL, ENTER, Browser
from harness.change_examples import LISTING, shell
from harness.page import SLOW_BROWSER, Rig, PageHost, click_undo, compare_folder, key_page, mounted, put_many, rows
from harness.tap import expect, expect_equal, test
from harness.ui_command import Command

ESCAPE = "\ue00c"
# Holds the reply to the next write until release(true) delivers it, or release(false) drops it.
HOLD_REPLY = """const fetched = window.fetch;
    window.release = null;
    window.fetch = async (path, options) => {
      const response = await fetched(path, options);
      if (options.body?.includes('request_put')) {
        window.fetch = fetched;
        if (!await new Promise(done => { window.release = done; })) {
          throw new TypeError('no network');
        }
      }
      return response;
    };"""


def editor(b: Browser) -> list[str]:
    return rows(b, ".CodeMirror-line")


def compare(b: Browser, s: PageHost, key: str, old: str, new: str) -> None:
    revision = s.put(key, old)
    s.put(key, new)
    key_page(b, s, key)
    b.click("Compare Revision %d with the newest" % revision)
    tap.wait_until(lambda: rows(b, ".compare + div :is(.diff, .wrong, .empty)"), 30, "the comparison")


@test(limit=120)
def a_slow_or_lost_save_and_cancel_lose_no_text(b: Browser, s: PageHost) -> None:
    s.put("/slow-save", "")
    key_page(b, s, "/slow-save")
    b.click("Edit")
    for text, is_delivered in (("one", True), ("two", False)):
        b.type("New value", text)
        b.js(HOLD_REPLY)
        b.keys(ENTER, CONTROL)
        tap.wait_until(lambda: b.js("return !!window.release"), 8, "the save")
        b.keys(" more")
        b.js("notice.replaceChildren(); release(arguments[0])", is_delivered)
        b.sees("What you typed meanwhile is not saved yet")
        expect_equal((s.get("/slow-save"), editor(b)), (text, [text + " more"]))
        expect("nother client" not in b.text(), b.text())
    b.click("Cancel")
    b.sees("Discard your edit?")
    b.keys(ESCAPE)
    tap.wait_until(lambda: "Discard your edit?" not in b.text(), 8, "the end of the question")
    b.click("Cancel")
    b.sees("Discard your edit?")
    b.keys(ENTER)  # Cancel has the focus
    b.click("Save")
    b.sees("4 versions")
    expect_equal((s.get("/slow-save"), b.js("return document.activeElement.textContent")), ("two more", "Edit"))


@test(limit=120, soak=SLOW_BROWSER)
def a_value_may_arrive_for_longer_than_a_reply_may_take(b: Browser, s: PageHost) -> None:
    s.put("/slow-link", "arrived")
    key_page(b, s, "/nothing")
    b.sees("does not exist")
    # A minute lasts arguments[0] ms, and the body of the value's response takes longer.
    b.js("""const [minute, later, timeout, fetched] = [arguments[0], setTimeout, AbortSignal.timeout.bind(AbortSignal), fetch];
        window.setTimeout = (run, ms) => later(run, ms >= 60000 ? minute : ms);
        AbortSignal.timeout = ms => timeout(ms >= 60000 ? minute : ms);
        window.fetch = async (path, options) => {
          const response = await fetched(path, options);
          const json = () => new Promise(done => later(done, minute + 200)).then(() => Response.prototype.json.call(response));
          return options.body?.includes(btoa('/slow-link')) && !options.body.includes('keys_only')
            ? Object.assign(response, { json }) : response;
        };
        location.hash = '#/keys//slow-link'""", 1000 * tap.SLOW)
    b.sees("arrived")


@test(limit=120, soak=SLOW_BROWSER)
def a_large_value_is_saved_in_stock_etcd(b: Browser, s: PageHost) -> None:
    upload = rig.directory() + "/upload"
    with open(upload, "w") as file:
        file.write("x" * 1000000)
    folder = next(stock_etcd.versions(), None)
    if folder is None:
        raise tap.Skip("etcd is not installed")
    with stock_etcd.Etcd(folder[0], rig.directory() + "/etcd") as etcd, \
            contextlib.closing(Command("--endpoints", etcd.ready().url)) as ui:
        b.open(ui.link)
        b.sees("Sign out")
        b.js("location.hash = '#/keys//large'")
        b.click("Create")
        b.type("Or upload a file", upload)
        b.click("Save")
        b.sees("Saved as revision")
        expect_equal(len(remote.run("--endpoints", etcd.url, "get", "/large", "--print-value-only", check=True).stdout), 1000001)


@test(limit=120, soak=SLOW_BROWSER)
def a_double_click_restores_once(b: Browser, s: PageHost) -> None:
    for pause_ms in (0, 300, 900):
        key = "/double/%d" % pause_ms
        good = s.put(key, "good")
        bad = s.put(key, "bad")
        key_page(b, s, key)
        b.point("Restore Revision %d" % good)
        b.double_click_in_place(pause_ms)
        b.sees("3 versions")
        time.sleep(1)  # a second restore would have happened by now
        expect_equal((s.get(key), s.put("/double/end", "")), ("good", bad + 2), "after %d ms" % pause_ms)


@test(limit=120, soak=SLOW_BROWSER)
def a_save_keeps_hard_links_and_a_new_key_warns_of_a_file(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        shell("mkdir etc; echo old >etc/services; ln etc/services other", own.mounts[0])
        key_page(b, own, "/etc/services")
        b.click("Edit")
        b.type("New value", "new")
        b.click("Save")
        b.sees("Saved as revision")
        expect_equal(shell("cat other; stat -c ' %h' etc/services", own.mounts[0]), "new 2\n")
        for key, warning in (("/etc/services/extra", "/etc/services is a file"), ("/etc", "/etc is a directory")):
            key_page(b, own, "")
            b.click("New key")
            b.type("Key", key)
            b.click("Create")
            b.sees(warning)
            expect_equal(own.get(key), None)


@test(limit=240, soak=SLOW_BROWSER)
def a_comparison_is_right_or_gives_up(b: Browser, s: PageHost) -> None:
    def lines(count: int, *changed: int, word: str = "") -> str:
        return "".join("%s%d%s\n" % (word, n, "x" * (n in changed)) for n in range(count))

    for n, (old, new, wanted) in enumerate((
            (lines(2300), lines(2300, 60, 2276), ["-60", "+60x", "-2276", "+2276x"]),
            (lines(140000), lines(140000, 1, 139998), ["-1", "+1x", "-139998", "+139998x"]),
            ("a" * 6000 + "1\n", "a" * 6000 + "2\n", ["-…" + "a" * 50 + "1", "+…" + "a" * 50 + "2"]),
            ("a\r\nb\n", "a\nb", ["-a␍", "-b", "+a", "+b (no final newline)"]))):
        compare(b, s, "/diff/%d" % n, old, new)
        expect_equal(rows(b, "del, ins"), wanted)
    compare(b, s, "/diff/new", "", lines(140000))
    b.sees("0 lines removed and 140,000 added")
    compare(b, s, "/diff/other", lines(100000), lines(100000, word="y"))
    b.sees("The comparison gave up")


@test(limit=600, soak=SLOW_BROWSER)
def a_large_removal_is_undone_and_restored(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        root = own.mounts[0]
        shell("mkdir -p d/tree/{a,b}; cd d/tree; chmod 700 b; for n in {1..500}; do echo $n | tee a/$n >b/$n; done;"
              "ln -s a link; head -c 5000000 /dev/urandom >large", root)
        listing = "find . -printf '%p %y %m %l\\n' | sort; find . -type f | sort | xargs cat | sha256sum"
        before, revision = shell(listing, root + "/d"), int(shell("cat .keelfs/revision", root))
        time.sleep(1.1)
        remote.run("--endpoints", own.url, "del", "--prefix", "/d/tree/", check=True)
        b.open(own.url + "/ui/#/folder//d/")
        b.sees("deleted tree/", limit=60)
        click_undo(b, change_examples.changes(own.url, "/d")[0]["number"])
        b.sees("restores 1,005 keys", limit=60)
        b.js("window.shown = new Set(); const form = document.querySelector('dialog [role=status]');"
             "new MutationObserver(() => shown.add(form.textContent)).observe(form, { childList: true })")
        b.click("Undo")
        b.sees("Undid change", limit=120)
        expect("Undoing…" in b.js("return [...shown]"), "the progress")
        expect_equal(shell(listing, root + "/d"), before, "after the undo")

        shell("cd d/tree; rm -r a large; chmod 755 b; echo x >b/1; mkdir -m 700 new; touch new/{1..70}", root)
        compare_folder(b, own, "/d/", revision)
        b.sees("Restore 575 keys", limit=60)
        b.click("Restore 575 keys")
        b.click("Restore")
        b.sees("Restored 575 keys as", limit=120)
        expect_equal(shell(listing, root + "/d"), before, "after the restore")


@test(limit=240, soak=SLOW_BROWSER)
def a_removed_folder_returns_with_its_header(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        root = own.mounts[0]
        before = shell("mkdir -m 750 d; echo 1 | tee d/{1..77} >/dev/null;" + LISTING, root)
        since = shell("cat .keelfs/revision; rm -r d", root).strip()
        b.open(own.url + "/ui/#/folder//d/")
        b.sees("This folder does not exist")
        for part in change_examples.changes(own.url, "/d/", "--since", since):  # one, unless the machine has stalled
            click_undo(b, part["number"])
            b.click("Undo")
            b.sees("Undid change %d " % part["number"], limit=30)
        b.click("Compare")  # the list holds the page still until the pointer leaves it
        b.sees("77 keys, at revision", "Directory, mode 0750")
        expect_equal(shell(LISTING, root), before)


@test(limit=240, soak=SLOW_BROWSER)
def a_restore_in_batches_does_not_begin_after_another_clients_change(b: Browser, s: PageHost) -> None:
    before = s.put("/batch/kept", "")
    put_many(s, ["/batch/%03d" % n for n in range(100)])
    compare_folder(b, s, "/batch/", before)
    b.click("Restore 100 keys")
    s.put("/batch/099", "theirs")
    b.click("Restore")
    b.sees("Another client changed /batch/099", "changed nothing")
    expect_equal((s.get("/batch/000"), s.get("/batch/099")), ("", "theirs"))


@test(limit=240, soak=SLOW_BROWSER)
def a_large_file_is_replaced_and_restored(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        root = own.mounts[0]
        upload = os.path.dirname(root) + "/upload"
        shell("head -c 5000000 /dev/urandom | tee ../old >f; head -c 3000000 /dev/urandom >%s" % upload, root)
        revision = int(shell("cat .keelfs/revision", root))
        key_page(b, own, "/f")
        b.click("Replace")
        b.type("File", upload)
        b.click("Save")
        b.sees("2 versions", limit=30)
        shell("cmp f " + upload, root)
        b.click("Restore Revision %d" % revision)
        b.sees("3 versions", limit=30)
        shell("cmp f ../old; head -c 9000000 /dev/urandom | tee ../old >huge", root)
        revision = int(shell("cat .keelfs/revision; rm huge", root))
        key_page(b, own, "/huge")
        b.click("Restore Revision %d" % revision)
        b.sees("1 version,", limit=30)
        shell("cmp huge ../old", root)


@test(limit=180, soak=SLOW_BROWSER)
def a_filter_takes_what_is_displayed_and_does_not_change_an_undo(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        root = own.mounts[0]
        shell("mkdir d; echo good >d/f; touch d/g", root)
        before = shell(LISTING, root + "/d")
        b.open(own.url + "/ui/#/changes")
        for prefix, by_author in (("", True), ("/cluster/d/f", False)):
            shell("sed -i s/good/bad/ d/f", root)
            change = change_examples.changes(own.url, "/d")[0]
            b.type("Key prefix", prefix)
            b.type("Author", "by " + change["short_author"] if by_author else "")
            b.click("Filter")
            tap.wait_until(lambda: "/d/g" not in b.text() and "since revision" in b.text(), 8, "the filtered list")
            click_undo(b, change["number"])
            b.click("Undo")
            b.sees("Undid change %d " % change["number"], "(undone by")
            tap.wait_until(lambda: not rows(b, "[aria-label='Undo change %d']" % change["number"]), 8, "no Undo button")
            expect_equal(shell(LISTING, root + "/d"), before)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: Rig())

#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real ui_changes" tier=ci seconds=600
"""The web page's changes and Undo buttons, and what keeps an edit safe."""

from __future__ import annotations

import contextlib
import os
import time

from harness import change_examples, remote, rig, tap, trial_examples
from harness.browser import Browser
from harness.change_examples import shell
from harness.page import SLOW_BROWSER, Rig, PageHost, click_undo, coded, compare_folder, key_page, mounted, put_many, rows
from harness.tap import expect, expect_equal, test


@test(limit=180)
def a_part_is_marked_undone_and_redone(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        folder = own.mounts[0] + "/d"
        os.mkdir(folder)
        change_examples.split_removal(folder, "mktemp -p .")
        last = change_examples.changes(own.url, "/d")[0]
        number = last["number"]
        b.open(own.url + "/ui/#/folder//d/")
        b.sees("%s (may continue %d)" % (last["description"], last["may_continue"]), "by " + last["short_author"])
        click_undo(b, number)
        b.sees("may be only a part", "keelfs undo --all-parts /d/ ")
        b.click("Undo")
        b.sees("undid %d: created sites/" % number, "(undone by %d)" % (number + 1))
        click_undo(b, number + 1)
        b.sees("so this redoes %d" % number)
        b.click("Redo")
        b.sees("Undid change %d " % (number + 1))
        last = shell("mkdir slow; cd slow; touch {1..4}; rm 1 2; sleep 1.1; rm 3 4; cat ../.keelfs/revision", own.mounts[0])
        b.js("location.hash = '#/folder//slow/'")
        b.point("Undo all parts of change " + last.strip())
        b.click_in_place()
        b.sees("which may be another command")
        b.click("Cancel")


@test(limit=120, soak=SLOW_BROWSER)
def the_trial_of_a_share_is_no_difference_and_stops_no_restore(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        directory = own.mounts[0] + "/compared/d"
        trial_examples.make_directory(own.url, own.mounts[0], "compared", "put")
        before = own.put("/other", "1")
        trial_examples.trial(directory)
        compare_folder(b, own, "/compared/", before)
        b.sees("No differences.")
        os.chmod(directory, 0o700)
        b.click("Compare")
        b.click("Restore 1 key")
        trial_examples.trial(directory)
        b.click("Restore")
        b.sees("Restored 1 key")


@test(limit=120)
def the_page_undoes_a_publication_and_warns_of_an_unpublished_edit(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        folder = own.mounts[0] + "/d"
        shell("mkdir -p d/sub; cd d; %s ed sub/conf=1 sub/gone=1" % change_examples.PUBLISH, own.mounts[0])
        before = shell(change_examples.LISTING, folder), trial_examples.attributes(folder + "/sub/conf")
        remote.run("--endpoints", own.url, "compaction", str(own.put("/other", "1")), check=True)
        time.sleep(2.1)  # the page refuses a change that may have begun before the compaction
        b.open(own.url + "/ui/#/folder//d/sub/")
        for records, warning in ((trial_examples.FAILED, "has failed on n2"), (trial_examples.TRYING, "is being tried on n3"),
                                 (trial_examples.SETTLED, None)):
            shell(change_examples.PUBLISH + "vim sub/conf=2 sub/gone= sub/new=2", folder)
            trial_examples.report(folder, records)
            number = change_examples.changes(own.url, "/d/sub")[0]["number"]
            wanted = [str(number), "changed conf; deleted gone; created new"]
            tap.wait_until(lambda: rows(b, ".change :is(.number, .summary)")[:2] == wanted, 10, str(wanted))
            click_undo(b, number)
            b.sees("Undo change %d?" % number)
            warnings = [text for text in rows(b, "dialog .message") if text.startswith("Warning")]
            expect_equal([warning in text for text in warnings] if warning else warnings, [True] if warning else [], warnings)
            b.click("Undo")
            b.sees("Undid change %d " % number)
            expect_equal((shell(change_examples.LISTING, folder), trial_examples.attributes(folder + "/sub/conf")), before)


@test(limit=120)
def the_page_holds_still_under_the_pointer(b: Browser, s: PageHost) -> None:
    number = [s.put("/still/" + name, "1") for name in "abc"][1]
    b.open(s.url + "/ui/#/folder//still/")
    b.sees("3 keys", "Owner")
    b.point("Undo change %d" % number)
    s.put("/still/later", "1")
    b.sees("New changes are waiting")
    time.sleep(1.5)  # the table of entries would have grown by now
    b.click_in_place()
    b.sees("Undo change %d?" % number)
    b.click("Cancel")
    tap.wait_until(lambda: "created later" in b.text() and "later" in rows(b, ".entries th"), 8, "the new rows")
    b.point("Diff of change %d" % number)  # this scrolls, which ends any aim
    b.point("Undo change %d" % number)
    b.js("const list = document.querySelector('.changes'); list.style.translate = `0 ${list.firstChild.offsetHeight}px`")
    b.click_in_place()
    b.sees("the click was ignored")


@test(limit=120)
def a_large_revert_is_one_row_that_can_be_undone(b: Browser, s: PageHost) -> None:
    put_many(s, ["/large/%03d" % n for n in range(150)])
    remote.run("--endpoints", s.url, "revert", "--prefix", "/large/", "--to", "1", "--non-atomic", check=True)
    b.open(s.url + "/ui/#/changes//large/")
    b.sees("deleted /large/000, /large/001, /large/002 and 147 more")
    click_undo(b, rows(b, ".change .number")[0])
    b.click("Undo")
    b.sees("(undone by")


@test(limit=120)
def a_restore_spares_reports_and_warns_of_a_release(b: Browser, s: PageHost) -> None:
    keys = ["/deploy/web/" + name for name in ("machines/a", "machines/b", "machines/c/conf", "stable")]
    to = max(s.put(key, "old") for key in keys)
    for key in keys:
        s.put(key, "new")
    s.ask("kv/deleterange", key=coded(keys[1]))
    b.open(s.url + "/ui/#/folder//deploy/web/")
    b.sees("changed stable", "Owner")
    b.type("From revision", str(to))
    b.click("Compare")
    b.sees("leaves 1 report of an agent alone")
    b.click("Restore 3 keys")
    b.sees("stable release of web,")
    b.click("Restore")
    b.sees("Restored 3 keys")
    values = remote.run("--endpoints", s.url, "get", "--prefix", "/deploy/web/", "--print-value-only").stdout
    expect_equal(values, "new\nold\nold\nold\n")


@test(limit=300, soak=SLOW_BROWSER)
def a_quiet_folder_has_its_changes_and_a_long_change_is_one_row(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        shell("mkdir quiet long; echo good >quiet/conf; touch long/{1..2500}; rm -r long", own.mounts[0])
        b.open(own.url + "/ui/#/folder//quiet/")
        b.sees("created conf")
        b.click("Changes")
        wanted = [one["description"] for one in change_examples.changes(own.url, "-n", "1")]
        tap.wait_until(lambda: rows(b, ".change .summary")[:1] == wanted, 30, str(wanted))


@test(limit=180, soak=SLOW_BROWSER)
def older_changes_are_read_on_request(b: Browser, s: PageHost) -> None:
    with contextlib.closing(PageHost(rig.directory())) as own:
        own.put("/oldest", "")
        put_many(own, ["/deploy/web/machines/%d" % n for n in range(17000)])
        b.open(own.url + "/ui/#/changes")
        b.click("Search older revisions")
        b.sees("created /oldest", "since revision 1.")
        b.js("location.hash = '#/changes//old'")  # a filter finds it at once, however busy its folder is
        tap.wait_until(lambda: b.js("return document.querySelector('.filter input').value") == "/old", 8, "the filter")
        b.sees("created /oldest")


@test(limit=180, soak=SLOW_BROWSER)
def the_pages_undo_destroys_nothing_else(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        def run(script: str) -> int:
            return int(shell(script + "; cat .keelfs/revision", own.mounts[0]))

        edit = run("mkdir d; echo good >d/f; echo bad >d/f")
        moved = run("echo later >d/f; echo 1 >g; mv g d")
        made = run("mkdir d/new")
        last = run("echo 1 >d/new/theirs")
        b.open(own.url + "/ui/#/folder//d/")
        b.click("Diff of change %d" % edit)
        b.sees("-good", "+bad")
        for number, why in ((edit, "/d/f has changed since"), (made, "/d/new/ stays")):
            click_undo(b, number)
            b.sees(why)
        click_undo(b, moved)
        b.sees("delete /d/g")
        b.click("Cancel")
        click_undo(b, last)
        b.sees("delete /d/new/theirs")
        run("echo 2 >d/new/theirs")
        b.click("Undo")
        b.sees("/d/new/theirs has changed since", "-good")
        expect_equal(run("true"), last + 1, "the revision after the refusals")
        removed = run("rm -r d/*")
        own.ask("kv/compaction", revision=removed)
        b.js("location.reload()")
        click_undo(b, removed)
        b.sees("compacted", "backup")


@test(limit=120)
def the_page_hides_no_link_and_warns_of_a_move_by_copying(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        root = own.mounts[0]
        removed = shell("mkdir -p d/e; echo 1 | tee only >d/e/f; rm d/e/f; cat .keelfs/revision; rmdir d/e; ln -s x d/e", root)
        start = time.monotonic()
        os.link(root + "/only", root + "/d/only")
        os.unlink(root + "/only")
        may_have_paused = time.monotonic() - start >= 1
        b.open(own.url + "/ui/#/folder//d/")
        click_undo(b, removed.strip())
        b.sees("/d/e has changed since")
        if not may_have_paused:
            click_undo(b, change_examples.changes(own.url, "/d")[0]["number"])
            b.sees("/only was removed by the same program")
            b.click("Cancel")


@test(limit=120)
def the_page_refuses_a_rename_whose_target_was_renamed_again(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        root = own.mounts[0]
        b.open(own.url + "/ui/#/changes")
        for name, script in (("f", "echo 1 >a"), ("d/", "mkdir a")):
            number = shell("%s; mv a %s; cat .keelfs/revision" % (script, name), root)
            os.rename(root + "/" + name, root + "/again-" + name)
            b.sees("/again-" + name)
            click_undo(b, number.strip())
            b.sees("/%s has changed since" % name)


@test(limit=120)
def an_authors_list_has_a_write_that_reverses_another_authors(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        last = shell("echo 1 | tee f >/dev/null; echo 2 >f; echo 1 | tee f >/dev/null; cat .keelfs/revision", own.mounts[0])
        b.open(own.url + "/ui/#/changes/?author=tee")
        b.sees("since revision")
        expect(any(last.strip() in row.replace(",", "").split() for row in rows(b, ".change")), "the second write of tee")


@test(limit=120)
def a_revision_with_over_a_thousand_keys_is_one_row(b: Browser, s: PageHost) -> None:
    with contextlib.closing(PageHost(rig.directory())) as own:
        put_many(own, ["/d/%04d" % n for n in range(1100)])
        own.ask("kv/deleterange", key=coded("/d/"), range_end=coded("/d0"))
        own.put("/later", "1")
        b.open(own.url + "/ui/#/changes")
        b.sees("Live", "/later", "deleted /d/0000, /d/0001, /d/0002 and 1097 more")
        b.js("location.hash = '#/folder//d/'")
        b.sees("Live", "and 1097 more")
        b.click("Compare")
        b.sees("1,100 keys that differ", "Restore 1,100 keys")


@test(limit=120)
def a_list_says_that_it_omits_registrations(b: Browser, s: PageHost) -> None:
    s.ask("kv/put", key=coded("/services/web1"), lease=s.ask("lease/grant", TTL=600)["ID"])
    b.open(s.url + "/ui/#/changes//services/")
    b.sees("Keys with a lease and temporary files need")
    b.js("document.querySelector('[type=checkbox]').click()")
    b.sees("/services/web1")


@test(limit=120)
def a_new_key_can_be_typed_with_its_leading_slash(b: Browser, s: PageHost) -> None:
    key_page(b, s, "")
    b.click("New key")
    b.keys("/typed/key")
    b.click("Create")
    b.sees("1 version")
    expect_equal(rows(b, "h2.key"), ["/typed/key"])


@test(limit=120)
def an_edit_can_be_searched_and_is_not_lost_by_a_reload(b: Browser, s: PageHost) -> None:
    asks = "return !dispatchEvent(new Event('beforeunload', { cancelable: true }))"
    s.put("/app/long ", "".join("option_%d = 1\n" % n for n in range(300)))
    key_page(b, s, "/app/long%20")
    b.click("Edit")
    expect_equal(rows(b, ".breadcrumbs a.key, h2.key"), ["/", "app/", r"/app/long\u{20}"])
    expect(not b.js(asks), "a question without an edit")
    b.keys("typed")
    tap.wait_until(lambda: b.js(asks), 5, "the question")
    expect(b.js("return find('option_200 ', false, false, true)"), "the browser's search")
    b.click("Cancel")
    b.click("Discard")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: Rig())

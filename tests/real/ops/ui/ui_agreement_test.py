#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real ui_agreement" tier=soak seconds=600
"""After random work on a mount, the web page and the commands list the same changes, and undo and restore alike."""

from __future__ import annotations

import base64
import json
import os
import random
import subprocess

from harness import change_examples, remote, rig, tap
from harness.browser import Browser
from harness.change_examples import LISTING, PUBLISH, WITH_SWAP, shell
from harness.page import SLOW_BROWSER, Rig, PageHost, compare_folder, mounted, rows
from harness.tap import expect_equal, test

STEPS = 40
SAVE_FROM_OUTSIDE = WITH_SWAP + "\"import shutil; shutil.copy('$F', '../new'); os.rename('../new', '$F')\""
# Many of these fail, or find nothing to do. $F and $G are files, $D and $E directories, and $N is a small number.
COMMANDS = [
    "echo $N >$F", "echo $N >>$F", "echo $N | tee $F $G", "sed -i s/1/$N/ $F", "touch $F $G", "rm $F", "rm $F $G", ": >$F",
    "mv $F $G", "mv -T $D $E", "cp -a $F $G", "cp -aT $D $E", "rm -r $D", "mkdir -p $D", "mkdir -p $D; echo $N | tee $D/{f,g}",
    "chmod 6${N}0 $F", "chmod -R o-r $D", "chown $N $F", "ln -sfn f $F", "install -m 640 $F $G", "rsync -a --delete $D/ $E",
    "echo $N >$D/.f.swp; sed -i s/2/$N/ $D/f; rm $D/.f.swp", "echo $N >$F; sleep 1.1; echo $N >$G",
    WITH_SWAP + "\"swap('$F', '$G')\"", "test -e g && " + PUBLISH + "vim f=$N g=",
    "mv $F ../out", "cp -a $F ../out; mv ../out $G", "cp -a $F ../out; mv ../out $F", SAVE_FROM_OUTSIDE,
    "$KEELFS put /d/$F $N", "$KEELFS del /d/$F", "$KEELFS undo /d $(cat ../.keelfs/revision) --yes",
]
# Clicks Undo, and returns the keys in the question, null if the page refuses, or "command" if it prints one instead.
PLAN = """const button = document.querySelector(`[aria-label='Undo change ${arguments[0]}']`);
    button.click();
    return (async () => {
      while (button.disabled && !document.querySelector('dialog[open]')) {
        await new Promise(done => setTimeout(done, 20));
      }
      const dialog = document.querySelector('dialog[open]');
      const keys = [...dialog?.querySelectorAll('.plan .key') ?? []].map(key => key.textContent).sort();
      dialog?.close();
      const refusal = dialog ? '' : button.closest('li').querySelector('.wrong').textContent;
      return refusal.includes('To undo it, run: keelfs undo /d/ ' + arguments[0]) ? 'command' : refusal ? null : keys;
    })()"""


def work(own: PageHost, folder: str, choose: random.Random) -> dict[int, str]:
    """Returns the files after each step, by revision."""
    states = {}
    shell("mkdir -p a/c b; echo 1 | tee {.,a,b,a/c}/{f,g}", folder)
    for command in [SAVE_FROM_OUTSIDE, *choose.choices(COMMANDS, k=STEPS)]:
        names = dict(zip("FG", choose.sample([d + f for d in ("", "a/", "b/", "a/c/") for f in "fg"], 2)),
                     **dict(zip("DE", choose.sample(["a", "b", "a/c", "e"], 2))), N=str(choose.randint(1, 4)))
        subprocess.run(["bash", "-c", command], cwd=folder, capture_output=True, umask=0o022,
                       env={**os.environ, **names, "KEELFS": "%s --endpoints %s" % (os.path.abspath(rig.keelfs()), own.url)})
        states[int(shell("cat ../.keelfs/revision", folder))] = shell(LISTING, folder)
    return states


def row_of(change: dict) -> str:
    remarks = [" (%s %d)" % (field.replace("_", " "), change[field]) for field in ("may_continue", "undone_by") if change[field]]
    return "%d %s%s" % (change["number"], change["description"], "".join(remarks))


def page_rows(b: Browser) -> list[str]:
    return list(b.js("""return [...document.querySelectorAll('.change')].map(row =>
        row.querySelector('.number').textContent + ' ' + [...row.querySelectorAll('span.summary, span.remarks')]
          .map(part => part.textContent).join(''))"""))


def keys_of(entries: list[dict]) -> set[str]:
    return {base64.b64decode(entry["key"]).decode() for entry in entries}


def plan_of_command(own: PageHost, change: dict) -> list[str] | None:
    """Omits the missing directories above the change's files, which the page restores without listing them."""
    done = remote.run("--endpoints", own.url, "undo", "/d/", str(change["number"]), "--dry-run", "-w", "json")
    return None if done.returncode else sorted(key for key in keys_of(json.loads(done.stdout).get("changes", []))
                                               if not key.endswith("/") or key in keys_of(change["files"]))


@test(limit=600, soak=SLOW_BROWSER)
def the_page_agrees_with_the_commands_after_random_work(b: Browser, s: PageHost) -> None:
    tap.note("SEED=%d" % tap.SEED)
    choose = random.Random(tap.SEED)
    with mounted() as own:
        folder = own.mounts[0] + "/d"
        os.mkdir(folder)
        states = work(own, folder, choose)
        changes = change_examples.changes(own.url, "/d/")
        b.open(own.url + "/ui/#/folder//d/")
        b.click("Show 100 more")
        b.sees("changes since revision")
        wanted = [row_of(change) for change in changes]
        try:
            tap.wait_until(lambda: page_rows(b) == wanted, 5, "the same list")
        except tap.Failure:
            shown = set(page_rows(b))
            expect_equal(sorted(shown - set(wanted)), sorted(set(wanted) - shown), "the page's other rows")
            raise
        plans = [(row_of(change), b.js(PLAN, change["number"]), plan_of_command(own, change))
                 for change in changes if not change["undone_by"]]
        # If a file has its old contents again, the page finds nothing to undo where the command may refuse. Neither writes.
        expect_equal([(row, page, keys) for row, page, keys in plans if page != "command" and (page or []) != (keys or [])], [],
                     "the undos on which the page and the command differ")
        tap.note("%d changes; the page can undo %d, refuses %d, and prints a command for the rest" % (
            len(plans), sum(isinstance(plan[1], list) for plan in plans), sum(plan[1] is None for plan in plans)))

        for revision in choose.sample(sorted(states), 3):
            command = remote.run("--endpoints", own.url, "revert", "--prefix", "/d/", "--to", str(revision), "--dry-run",
                                 "-w", "json", check=True)
            count = json.loads(command.stdout)["keys"]
            compare_folder(b, own, "/d/", revision)
            if count == 0:
                b.sees("No differences.")
                continue
            b.click("Restore %d key%s" % (count, "s" * (count > 1)))
            b.click("Restore")
            tap.wait_until(lambda: any("To undo that" in text for text in rows(b, "[aria-live] p")), 20, "the restore")
            expect_equal(shell(LISTING, folder), states[revision], "the files of revision %d" % revision)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: Rig())

#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real mount_users" tier=quick seconds=120
"""Local users on a member's mount are mapped to users of the store, and have those users' permissions."""

from __future__ import annotations

import os
import re
import subprocess

from harness import rig, tap, waits
from harness.member import Member
from harness.tap import expect, expect_equal, test

WEB, SQL, STRANGER = 4001, 4002, 4003
DENIED = "Permission denied"


class Served:
    """One member with users, and a mount with a usermap."""

    def __init__(self, base: str) -> None:
        os.makedirs(base, exist_ok=True)
        os.chmod(base, 0o755)
        self.map = os.path.join(base, "users")
        self.write_map("0 root\n%d web\n%d sql\n* -\n" % (WEB, SQL))
        self.node = Member(base, mounts=("a", "b"), arguments=(
            "--listen-client-urls", "http://127.0.0.1:0", "--advertise-client-urls", "http://127.0.0.1:1",
            "--bcrypt-cost", "4"), mount_options="allow_other,fmode=666,dmode=777,usermap=" + self.map)
        self.user: tuple[str, ...] = ()

    def __enter__(self) -> Served:
        self.node.start()
        self.port = re.findall(r"listening at http://127\.0\.0\.1:(\d+)", self.node.output())[-1]
        for words in ("put /app/web/color green", "put /app/sql/password secret", "put /motd hello",
                      "user add root:pw", "role add root", "user grant-role root root",
                      "user add web --no-password", "role add web", "user grant-role web web",
                      "role grant-permission web readwrite /app/web/ --prefix", "role grant-permission web read /motd",
                      "user add sql --no-password", "role add sql", "user grant-role sql sql",
                      "role grant-permission sql readwrite /app/sql/ --prefix", "auth enable"):
            self.keelfs(*words.split())
        self.user = ("--user", "root:pw")
        return self

    def __exit__(self, *_: object) -> None:
        self.node.close()

    def write_map(self, text: str) -> None:
        with open(self.map + ".new", "w", encoding="utf-8") as f:
            f.write(text)
        os.rename(self.map + ".new", self.map)

    def keelfs(self, *words: str) -> str:
        done = subprocess.run([rig.keelfs(), *words, "--endpoints", "127.0.0.1:" + self.port, *self.user,
                               "--command-timeout=%ds" % (5 * tap.SLOW)],
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              check=False)
        text = done.stdout.decode()
        expect_equal(done.returncode, 0, "%s: %s" % (" ".join(words), text))
        return text

    def run(self, uid: int, script: str) -> str:
        """Runs the command as that local user in the mount's root, and returns its output."""
        command = ["setpriv", "--reuid", str(uid), "--regid", str(uid), "--clear-groups", "bash", "-c", script]
        done = subprocess.run(command, cwd=self.node.mounts[0], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, check=False,
                              env={"PATH": os.environ["PATH"], "LC_ALL": "C"})
        return done.stdout.decode().strip()

    def refuses(self, uid: int, script: str) -> None:
        said = self.run(uid, script)
        expect(DENIED in said, "%d: %s: it said '%s'" % (uid, script, said))


@test(limit=90, needs=("setpriv", "flock"))
def each_local_user_has_the_permissions_of_its_store_user(base: str) -> None:
    """A user with a shell on a member must not read what the API would refuse."""
    with Served(base) as s:
        expect_equal(s.run(WEB, "cat app/web/color motd; ls app/web"), "greenhellocolor", "what is permitted")
        for script in ("cat app/sql/password", "ls app/sql", "stat app/sql/password", "stat app/nothing", "ls .",
                       "ls app", "echo x >motd", "echo x >>motd", "echo x >app/other", "mkdir app/other", "rm motd",
                       "mv app/web/color app/color", "mv app/web app/net", "touch motd",
                       "cat .keelfs/at/4/app/sql/password", "cat .keelfs/log/app/sql/password"):
            s.refuses(WEB, script)
        expect_equal(s.run(WEB, """set -e; cd app/web
            echo blue >color; echo 1 >new; echo 2 >>new; mkdir d; mv new d/old; cat color d/old
            flock color sh -c 'echo red >color; cat color'; truncate -s 1 color; chmod 640 d/old; stat -c %a d/old
            cp d/old copy; rm -r d; ls"""), "blue\n1\n2\nred\n640\ncolor\ncopy", "work in a directory of one's own")
        expect_equal(s.keelfs("get", "/app/web/", "--prefix", "--keys-only").split(),
                     ["/app/web/color", "/app/web/copy"], "the store's keys")
        expect_equal(s.run(SQL, "cat app/sql/password"), "secret", "another user's")
        s.refuses(SQL, "cat app/web/color")
        s.refuses(STRANGER, "stat app")
        expect_equal(s.run(0, "cat app/sql/password motd; ls"), "secrethelloapp\nmotd", "root's")
        expect_equal(s.keelfs("get", "/motd", "--print-value-only").strip(), "hello", "what nobody changed")
        log = s.node.output()
        expect("user 'web' lacks READ for '/app/sql" in log, log[-2000:])
        expect_equal(s.node.stop(), 0, "its end")


@test(limit=90, needs=("setpriv", "perl"))
def an_unnamed_file_needs_the_roles_of_its_directory_and_of_its_name(base: str) -> None:
    def script(directory: str, name: str) -> str:
        return (f"perl -e 'sysopen F, q({directory}), {os.O_TMPFILE | os.O_RDWR} or die $!; syswrite F, q(value); "
                f"open STDIN, q(<&F); exec qw(ln -L /dev/stdin {name})'")
    with Served(base) as s:
        expect_equal(s.run(WEB, script("app/web", "app/web/new") + "; cat app/web/new"), "value")
        s.keelfs("role", "grant-permission", "web", "read", "/app/", "--prefix")
        s.refuses(WEB, script("app", "app/web/other"))
        s.refuses(WEB, script("app/web", "app/other"))


@test(limit=90, needs=("setpriv",))
def roles_and_the_map_count_as_soon_as_they_change(base: str) -> None:
    """A user who has lost a role must lose its permissions."""
    with Served(base) as s:
        expect_equal(s.run(WEB, "cat app/web/color"), "green", "with the role")
        s.keelfs("user", "revoke-role", "web", "web")
        s.refuses(WEB, "cat app/web/color")
        s.refuses(WEB, "ls app/web")
        s.keelfs("user", "grant-role", "web", "sql")
        expect_equal(s.run(WEB, "cat app/sql/password"), "secret", "with another role")
        s.refuses(STRANGER, "cat app/sql/password")
        s.write_map("* sql\n")
        tap.settle(1.1)
        waits.eventually(lambda: expect_equal(s.run(STRANGER, "cat app/sql/password"), "secret", "with another map"))
        s.write_map("* -\n")
        tap.settle(1.1)
        waits.eventually(lambda: s.refuses(0, "stat app"))
        s.keelfs("auth", "disable")
        expect_equal(s.run(STRANGER, "cat app/sql/password"), "secret", "without authentication")
        expect_equal(s.node.stop(), 0, "its end")


@test(limit=60)
def a_map_inside_a_mount_is_refused(base: str) -> None:
    """The member would wait for itself forever."""
    os.makedirs(os.path.join(base, "a"))
    with open(os.path.join(base, "a", "users"), "w", encoding="utf-8") as f:
        f.write("* -\n")
    node = Member(base, mounts=("a", "b"), mount_options="usermap=%s/a/users" % base)
    try:
        node.spawn()
        expect(node.reap() != 0, "it started")
        expect("is inside the mount" in node.output(), node.output())
    finally:
        node.close()


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())

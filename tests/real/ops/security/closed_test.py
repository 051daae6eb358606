#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real closed" tier=ci seconds=800
"""With authentication, other local users cannot read what applications store (docs/operations/SECURITY.md)."""

import contextlib
import os
import pathlib
import re
import subprocess

from harness import cached, calls, certs, handover, joined, remote, rig, tap
from harness.calls import errno_of
from harness.member import standalone
from harness.tap import expect, expect_equal, test

ROOT = ("--user", "root:secret")
APP = ("--user", "app:x")
ROLE_KEYS = "user.keelfs.role_keys"


class ClosedDirectories:
    """A member with the mount `root`."""

    def __init__(self, base, stack, options):
        self.base, self.stack, self.root = base, stack, base + "/own"
        self.server = stack.enter_context(standalone(base, arguments=options, mounts=[self.root]))
        self.login = ()

    def command(self, *words, login=None):
        return [rig.keelfs(), "--endpoints", self.server.endpoint, "--command-timeout=60s", *(login or self.login), *words]

    def run(self, *words, status=0, login=None, **more):
        done = subprocess.run(self.command(*words, login=login), capture_output=True, text=True, umask=0o022, **more)
        expect_equal(done.returncode, status, "exit status of %s\n%s%s" % (words, done.stdout, done.stderr))
        return done.stdout + done.stderr

    def protect(self):
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            self.run(*words.split())
        self.login = ROOT

    def add_role(self, name, *prefixes, access="readwrite"):
        for words in ("role add %s", "user add %s:x"):
            self.run(*(words % name).split())
        self.run("user", "grant-role", name, name)
        for prefix in prefixes:
            self.run("role", "grant-permission", name, access, prefix, "--prefix")

    def put(self, *keys, flags=(), login=None):
        for key in keys:
            self.run("put", key, "value", *flags, login=login)

    def lease(self):
        return "--lease", self.run("lease", "grant", "3600").split()[1]

    def mount(self, name, options="", source=None):
        mount = remote.Remote(self.base, source or self.server.endpoint, name, rig.PATIENT + ",allow_other" + options,
                              () if source else ROOT)
        self.stack.enter_context(contextlib.closing(mount)).start()
        return mount.root

    def register(self, key, login=None):
        command = self.command("register", key, "value", "--ttl=600", login=login)
        process = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
        self.stack.callback(process.communicate)
        self.stack.callback(process.kill)
        said = ""
        while "registered" not in said:
            line = process.stderr.readline()
            expect(line, "register has ended: " + said)
            said += line
        return said


@contextlib.contextmanager
def site_of(base, *options, is_protected=True):
    rig.need_root("becoming another user")
    os.chmod(base, 0o755)
    with contextlib.ExitStack() as stack:
        site = ClosedDirectories(base, stack, options)
        if is_protected:
            site.protect()
        yield site


def may_read(path):
    return subprocess.run(["cat", path], user=65534, group=65534, extra_groups=[], capture_output=True).returncode == 0


def mode(path):
    return os.stat(path).st_mode & 0o777


@test(limit=120)
def an_entry_without_a_mode_is_private_until_a_chmod(base):
    with site_of(base) as s:
        s.put("/app/db/password", "/file", "bare")
        names = "/app/db/password", "/file", "/%root/bare"
        roots = [s.root, s.mount("strict"), s.mount("cached", ",consistency=serializable"), s.mount("noopen", ",noopen")]
        past = "/.keelfs/at/%d" % calls.revision(s.root)
        os.chmod(s.root, 0o755)  # as `rsync -a` does
        os.utime(s.root + "/app")
        for root in roots + [s.root + past]:
            expect_equal([name for name in names if may_read(root + name)], [], root)
            expect_equal([mode(root + name) for name in ("/app", "/app/db", "/file")], [0o700, 0o755, 0o600], root)
        expect_equal(s.run("closed"), "/app/\n/file\nbare\n")
        os.chmod(s.root + "/app", 0o755)
        s.put("/app/new/key")
        for root in roots:
            tap.wait_until(lambda: may_read(root + "/app/new/key"), 30, "the opened prefix on " + root)
        expect_equal(s.run("closed"), "/file\nbare\n")


@test(limit=120)
def a_key_that_root_reads_often_stays_private(base):
    """The kernel checks no search permission for a name that it has cached."""
    with site_of(base) as s:
        s.put("/app/key", "/open/key")
        os.chmod(s.root + "/open", 0o755)

        def is_cached():
            os.stat(s.root + "/app/key")
            return cached.requests_of(s.root, lambda: os.stat(s.root + "/open/key")) == 0
        for _ in range(5):
            tap.wait_until(is_cached, 60, "a cached name in the open directory")
            expect(not may_read(s.root + "/app/key"), "the key is readable")


@test(limit=60)
def a_refusal_is_named_with_its_remedy(base):
    with site_of(base) as s:
        s.put("/my app/key", "/listed/key")
        subprocess.run(["ls", "-l", s.root], user=65534, check=True, capture_output=True)
        line = "/my app/: chmod 755 '%s/my app/'\n" % s.root
        for _ in range(2):
            expect(not may_read(s.root + "/my app/key"), "the key is readable")
        tap.wait_until(lambda: line in s.server.output(), 30, "the line in the log")
        expect_equal(s.server.output().count("refused a user"), 1, "lines in the log")
        expect(("refused: " + line).encode() in calls.read(s.root + "/.keelfs/status"), "the status lacks the entry")
        os.chmod(s.root + "/my app", 0o755)
        expect(b"refused" not in calls.read(s.root + "/.keelfs/status"), "the status names an open entry")
        s.put("//double")
        expect(not may_read(s.root + "/%/double"), "the key is readable")
        tap.wait_until(lambda: "//: chmod 755 " in s.server.output(), 30, "the line for an empty name")
        expect(s.root + "/%/" in s.server.output(), "the remedy does not name the directory")


@test(limit=60)
def cached_modes_follow_authentication(base):
    with site_of(base, "--mount-options", "allow_other,consistency=serializable", is_protected=False) as s:
        s.put("/app/key")
        expect(may_read(s.root + "/app/key"), "a key is private without authentication")
        s.protect()
        tap.wait_until(lambda: not may_read(s.root + "/app/key"), 30, "the refusal")
        tap.wait_until(lambda: "/app/: chmod 755" in s.server.output(), 30, "the line in the log")
        handover.hand_over(s.server)
        expect(not may_read(s.root + "/app/key"), "a reload has opened the key")
        s.run("auth", "disable")
        tap.wait_until(lambda: may_read(s.root + "/app/key"), 30, "the key without authentication")


@test(limit=90)
def a_client_certificate_is_not_taken_for_authentication(base):
    rig.need_root("becoming another user")
    os.chmod(base, 0o755)
    ca = certs.Authority(base)
    pair = ca.pair("root")
    tls = "--cacert", ca.file, "--cert", pair.cert_file, "--key", pair.key_file
    server = standalone(base, scheme="https", arguments=[
        "--cert-file", pair.cert_file, "--key-file", pair.key_file, "--trusted-ca-file", ca.file, "--client-cert-auth"])
    mount = remote.Remote(base, server.endpoint, "m", rig.PATIENT + ",allow_other,consistency=serializable", tls)

    def run(words):
        return subprocess.check_output([rig.keelfs(), "--endpoints", server.endpoint, "--command-timeout=60s", *tls,
                                        *words.split()], text=True, umask=0o022, stderr=subprocess.STDOUT)
    with contextlib.closing(server), contextlib.closing(mount):
        server.start()
        run("put /app/key value")
        mount.start()
        expect(may_read(mount.root + "/app/key"), "the key is private")
        run("render /app/ --to %s/file --each {value} --once" % base)
        expect_equal((mode(base + "/file"), run("closed")), (0o644, ""))
        for words in ("user add root --no-password", "user grant-role root root", "auth enable"):
            run(words)
        expect_equal(run("closed"), "/app/\n")
        tap.wait_until(lambda: mode(mount.root + "/app") == 0o700, 60, "the closed entry")


@test(limit=90)
def a_member_that_is_set_up_closes_entries_before_authentication_is_on(_):
    """`auth disable` prolongs the state in which a member starts after a restore of etcd's snapshot."""
    member, = joined.machines("n1")
    member.init()
    try:
        tap.wait_until(lambda: member.attempt("token", "create").returncode == 0, 60, "the end of the setup")
        member.run("auth", "disable")
        member.run("put", "/app/key", "value")
        expect_equal((mode(member.mount + "/app"), member.run("closed")), (0o700, "/app/\n"))
    finally:
        member.stop()


@test(limit=90)
def a_prefix_is_opened_by_its_own_mode_or_by_options(base):
    with site_of(base) as s:
        s.put("/app/key")
        roots = [s.mount("strict", ",prefix=/app/"), s.mount("cached", ",prefix=/app/,consistency=serializable")]
        expect_equal([may_read(root + "/key") for root in roots], [False, False])
        expect(may_read(s.mount("given", ",prefix=/app/,fmode=0644") + "/key"), "fmode= does not apply")
        expect(not may_read(s.mount("directories", ",prefix=/app/,dmode=0755") + "/key"), "dmode= opens a file")
        os.chmod(s.root + "/app", 0o755)
        for root in roots:
            tap.wait_until(lambda: may_read(root + "/key"), 30, "the opened prefix on " + root)


@test(limit=90)
def no_move_removal_or_backup_opens_an_entry(base):
    with site_of(base) as s:
        s.put("/app/key", "/file", "/gone/key")
        past = "%s/.keelfs/at/%d" % (s.root, calls.revision(s.root))
        s.run("snapshot", "save", base + "/backup")
        os.mkdir(s.root + "/open")
        for call, name in ((os.rename, "/app"), (os.rename, "/file"), (os.link, "/file")):
            expect_equal(errno_of(call, s.root + name, s.root + "/open" + name), "EXDEV")
        os.rename(s.root + "/file", s.root + "/renamed")
        subprocess.run("mv app renamed open/", shell=True, cwd=s.root, check=True)
        s.run("del", "--prefix", "/gone/")
        paths = s.root + "/open/app/key", s.root + "/open/renamed", past + "/gone/key", past + "/file"
        expect_equal([path for path in paths if may_read(path)], [])
        expect_equal(mode(s.mount("saved", source=base + "/backup") + "/app"), 0o700, "the mode in the backup")


@test(limit=90)
def registrations_are_readable_but_open_no_other_key(base):
    with site_of(base) as s:
        s.put("/services/web/earlier", flags=s.lease())
        s.put("/mixed/password")
        for key in ("/services/web/n1", "/flat/n1", "/n1"):
            expect("setfattr" not in s.register(key), "a warning for " + key)
            expect(may_read(s.root + key), key + " is private")
        expect(not may_read(s.root + "/services/web/earlier"), "a registration has opened one without a mode")
        expect(may_read(s.mount("web", ",prefix=/services/web/") + "/n1"), "it is private on a mount of its directory")
        said = s.register("/mixed/n1")
        expect("/mixed/ also has other keys" in said, "no warning")
        expect(not may_read(s.root + "/mixed/password"), "a registration has opened a password")
        noopen = s.mount("noopen", ",noopen")
        expect_equal(mode(noopen + "/mixed/password"), 0o644, "the mode that the kernel caches")
        name, value = re.search(r"'setfattr -n (\S+) -v (\S+)'", said).groups()
        os.setxattr(s.root + "/mixed", name, value.encode())
        for root in (s.root, noopen):
            tap.wait_until(lambda: may_read(root + "/mixed/n1"), 30, "the registration on " + root)
            expect(not may_read(root + "/mixed/password"), "the advice has opened a password on " + root)
        for words in ("role add web", "role grant-permission web readwrite /own/web/ --prefix", "user add web:x",
                      "user grant-role web web"):
            s.run(*words.split())
        expect("cannot open /own/" in s.register("/own/web/n1", ("--user", "web:x")), "it stays closed in silence")


@test(limit=120)
def a_later_key_beside_registrations_stays_private(base):
    with site_of(base) as s:
        s.register("/services/web/n1")
        expect_equal(s.run("closed"), "")
        s.put("/services/password", "/services/web/password", "/services/db/password")
        s.put("/services/web/token", flags=s.lease())
        secrets = "/password", "/web/password", "/db/password", "/web/token"
        past = "%s/.keelfs/at/%d/services" % (s.root, calls.revision(s.root))
        roots = [root + "/services" for root in (s.root, s.mount("cached", ",consistency=serializable"),
                                                 s.mount("noopen", ",noopen"))] + [s.mount("confined", ",prefix=/services/")]
        for root in roots:
            expect_equal([name for name in (*secrets, "/web/n1") if may_read(root + name)], ["/web/n1"], root)
            expect_equal([mode(root + name) for name in ("", "/web", "/web/password")], [0o755, 0o755, 0o600], root)
        cached.warm(s.root, s.root + "/services/web/n1")
        expect_equal(([name for name in secrets if may_read(past + name)], mode(past + "/db/password")), ([], 0o600))
        expect_equal((s.run("closed"), s.run("closed", "/services/")), ("/services/\n",) * 2)
        os.mkdir(s.root + "/open")
        for name in ("", "/db", "/password"):
            expect_equal(errno_of(os.rename, s.root + "/services" + name, s.root + "/open/moved"), "EXDEV", name)
        file = pathlib.Path(base + "/list")
        for prefix in ("/", "/services/", "/services/web/"):
            expect("left out" in s.run("render", prefix, "--to", str(file), "--each", "{key}", "--once"), "no warning")
            expect_equal((mode(file), file.read_text()), (0o644, "/services/web/n1\n"), prefix)
        os.chmod(s.root + "/services", 0o755)
        for root in roots:
            tap.wait_until(lambda: mode(root + "/db/password") == 0o644, 30, "the opened key on " + root)


@test(limit=60)
def a_registry_with_the_stored_value_leases_shows_only_keys_with_a_mode(base):
    with site_of(base) as s:
        s.register("/services/web/n1")
        os.setxattr(s.root + "/services", "user.keelfs-registry", b"leases")
        s.put("/services/web/token", flags=s.lease())
        s.register("/services/web/n2")
        root, file = s.root + "/services/web/", pathlib.Path(base + "/list")
        s.run("render", "/services/web/", "--to", str(file), "--each", "{name}", "--once")
        for names in ([name for name in sorted(os.listdir(root)) if may_read(root + name)], file.read_text().split()):
            expect_equal(names, ["n1", "n2"])
        expect_equal((s.run("closed"), s.run("closed", "--before-restart")), ("/services/\n", ""), "the lists")


@test(limit=90)
def render_treats_a_closed_entry_as_private(base):
    with site_of(base) as s:
        s.put("/app/env/password")
        for words in ("role add app", "role grant-permission app read /app/env/ --prefix", "user add app:x",
                      "user grant-role app app"):
            s.run(*words.split())
        for number, (prefix, login) in enumerate((("/app/env/", ROOT), ("/", ROOT), ("/app/env/", ("--user", "app:x")))):
            file = pathlib.Path("%s/file%d" % (base, number))
            render = "render", prefix, "--to", str(file), "--each", "{value}", "--once"
            s.run(*render, login=login)
            expect_equal((mode(file), file.read_text()), (0o600, "value\n"), "a new file")
            file.write_text("old")
            file.chmod(0o644)
            expect("is private" in s.run(*render, login=login, status=1), "no reason")
            expect_equal(file.read_text(), "old")
        for directory in ("/app", "/app/env"):
            os.chmod(s.root + directory, 0o755)
        for prefix, login in (("/app/env/", ROOT), ("/", ROOT), ("/app/env/", ("--user", "app:x"))):
            s.run("render", prefix, "--to", base + "/public", "--each", "{value}", "--once", login=login)
            expect_equal(mode(base + "/public"), 0o644, "the file of opened keys")


@test(limit=60)
def a_confined_render_keeps_the_leased_keys_that_may_be_public(base):
    with site_of(base) as s:
        s.register("/services/web/new")
        s.put("/services/web/old", "/services/web/private", flags=s.lease())
        os.chmod(s.root + "/services/web/private", 0o600)
        for words in ("role add lb", "role grant-permission lb read /services/web/ --prefix", "user add lb:x",
                      "user grant-role lb lb"):
            s.run(*words.split())
        file = pathlib.Path(base + "/list")
        render = "render", "/services/web/", "--to", str(file), "--each", "{name}", "--once"
        s.run(*render, login=("--user", "lb:x"))
        expect_equal((mode(file), file.read_text()), (0o600, "new\nold\nprivate\n"), "a new file")
        file.write_text("")
        file.chmod(0o644)
        s.run(*render, login=("--user", "lb:x"))
        expect_equal((mode(file), file.read_text()), (0o644, "new\nold\n"), "a public file")


def readable(root, *names):
    return [name for name in names if may_read(root + name)]


@test(limit=180)
def a_mode_opens_no_key_of_a_role(base):
    with site_of(base) as s:
        s.add_role("app", "/app/", "/found/")
        s.add_role("blind", "/app/", access="write")
        os.mkdir(s.root + "/app")
        for name in ("/app/file", "/app/template"):
            calls.put(s.root + name, b"text")
            os.chmod(s.root + name, 0o644)
        s.put("/app/roots", "/app/placeholder")
        s.put("/app/db/password", "/app/template", "/app/placeholder", "/found/key", login=APP)
        s.put("/app/blind", login=("--user", "blind:x"))
        s.register("/app/registered", APP)
        os.chmod(s.root + "/found", 0o755)  # as `cp -a` does
        os.utime(s.root + "/app/db/password")
        secrets = "/app/db/password", "/app/template", "/app/placeholder", "/app/blind", "/found/key"
        public = ["/app/file", "/app/roots", "/app/registered"]
        roots = [s.root, s.mount("cached", ",consistency=serializable"), s.mount("noopen", ",noopen")]
        past = "%s/.keelfs/at/%d" % (s.root, calls.revision(s.root))
        for root in roots + [past]:
            expect_equal(readable(root, *secrets, *public), public, root)
            expect_equal([mode(root + name) for name in secrets[:2]], [0o600, 0o640], root)
        expect_equal(readable(s.mount("confined", ",prefix=/app/"), "/db/password", "/file"), ["/file"])
        line = "/app/: setfattr -n %s -v open %s/app/\n" % (ROLE_KEYS, s.root)
        tap.wait_until(lambda: line in s.server.output(), 30, "the line in the log")
        expect(("refused: " + line).encode() in calls.read(s.root + "/.keelfs/status"), "the status lacks the directory")
        file = pathlib.Path(base + "/rendered")
        for prefix in ("/", "/app/", "/app/db/"):
            file.write_text("")
            file.chmod(0o644)
            said = s.run("render", prefix, "--to", str(file), "--each", "{value}", "--once", status=1)
            expect(ROLE_KEYS in said, "no remedy in " + said)

        expect_equal(errno_of(os.setxattr, s.root + "/app", ROLE_KEYS, b"yes"), "EINVAL")
        expect_equal((os.getxattr(s.root + "/app", ROLE_KEYS), s.run("closed", "--exposed")), (b"closed", ""))
        os.setxattr(s.root + "/app", ROLE_KEYS, b"open")
        for root in roots:
            tap.wait_until(lambda: readable(root, *secrets) == list(secrets[:-1]), 30, "the opened keys on " + root)
        s.run("render", "/app/", "--to", str(file), "--each", "{value}", "--once")
        expect(b"refused: /app/" not in calls.read(s.root + "/.keelfs/status"), "the status names an open directory")
        expect_equal(s.run("closed", "--exposed"), "/app/\n")
        subprocess.run(["cp", "-a", s.root + "/app/.", s.root + "/found"], check=True)
        expect(not may_read(s.root + "/found/key"), "cp -a has opened a directory")
        os.setxattr(s.root + "/app", ROLE_KEYS, b"closed")
        for root in roots:
            tap.wait_until(lambda: readable(root, *secrets) == [], 30, "the closed keys on " + root)


@test(limit=120)
def no_move_or_removal_opens_a_key_of_a_role(base):
    with site_of(base) as s:
        s.add_role("app", "/")
        for name in ("/app", "/open", "/group"):
            os.mkdir(s.root + name)
        os.setxattr(s.root + "/open", ROLE_KEYS, b"open")
        os.chown(s.root + "/group", 0, 65534)
        os.chmod(s.root + "/group", 0o750)
        s.put("/app/key", "/app/db/key", "/group/db/key", login=APP)
        s.put("/app/roots")
        expect(may_read(s.root + "/group/db/key"), "the group cannot read its key")
        past = "%s/.keelfs/at/%d" % (s.root, calls.revision(s.root))
        for call, name in ((os.rename, "/app"), (os.rename, "/app/db"), (os.rename, "/app/key"), (os.link, "/app/key")):
            expect_equal(errno_of(call, s.root + name, s.root + "/open/moved"), "EXDEV", name)
        os.rename(s.root + "/app/key", s.root + "/app/db/renamed")
        os.rename(s.root + "/app", s.root + "/new")
        expect_equal(readable(s.root, "/new/db/key", "/new/db/renamed", "/new/roots"), ["/new/roots"])
        expect_equal(readable(past, "/app/key", "/app/db/key"), [])
        expect_equal(s.run("closed", "--exposed"), "/open/\n")


@test(limit=120)
def exposed_directories_are_found_among_many_roles(base):
    """There are more roles and directories than one batch of requests has."""
    with site_of(base, "--bcrypt-cost", "4") as s:
        for name in ("/closed", "/open"):
            os.mkdir(s.root + name)
        os.setxattr(s.root + "/open", ROLE_KEYS, b"open")
        prefixes = ["/%s/%02d/" % ("open" if n % 2 else "closed", n) for n in range(66)]
        for n, prefix in enumerate(prefixes):
            s.run("role", "add", "r%02d" % n)
            s.run("role", "grant-permission", "r%02d" % n, "write", prefix, "--prefix")
        expect_equal(s.run("closed", "--exposed").split(), prefixes[1::2])


@test(limit=120)
def a_roles_transaction_has_its_own_result_and_limits(base):
    with site_of(base) as s:
        s.add_role("app", "/app/")
        os.mkdir(s.root + "/app")
        text = 'create("/app/key") = "0"\n\nput /app/key first\n\nget /app/key\n\n'
        for result in ("SUCCESS\n\nOK\n", "FAILURE\n\n/app/key\nfirst\n"):
            expect_equal(s.run("txn", login=APP, input=text), result)
        s.run("txn", login=APP, input="\n" + "".join("put /app/%d value\n" % i for i in range(128)) + "\n\n")
        expect_equal(s.run("put", "/app/key", "second", "--prev-kv", login=APP), "OK\n/app/key\nfirst\n")
        expect_equal(readable(s.root, "/app/key", "/app/0", "/app/127"), [])


@test(limit=120)
def a_roles_put_changes_no_other_hard_link(base):
    with site_of(base) as s:
        s.add_role("app", "/app/")
        s.add_role("blind", "/app/", access="write")
        os.mkdir(s.root + "/app")
        calls.put(s.root + "/original", b"text")
        for user in "app", "blind":
            name = s.root + "/app/" + user
            os.link(s.root + "/original", name)
            s.put("/app/" + user, login=("--user", user + ":x"))
            expect_equal((calls.read(s.root + "/original"), calls.read(name)), (b"text", b"value"), user)
            expect(not os.path.samefile(s.root + "/original", name), "the two files share an inode number")


@test(limit=120)
def a_registration_is_readable_whatever_its_key_was(base):
    with site_of(base) as s:
        s.add_role("app", "/app/")
        os.mkdir(s.root + "/app")
        calls.put(s.root + "/app/static", b"text")
        os.chmod(s.root + "/app/static", 0o644)
        for key in "/app/static", "/app/overwritten":
            s.register(key, APP)
        s.run("put", "/app/overwritten", "other", login=APP)
        tap.wait_until(lambda: calls.read(s.root + "/app/overwritten") == b"value", 30, "the restored registration")
        expect_equal(readable(s.root, "/app/static", "/app/overwritten"), ["/app/static", "/app/overwritten"])


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())

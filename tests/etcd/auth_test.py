#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd users" tier=quick seconds=300
"""Users, roles and tokens: keelfs beside stock etcd, by random requests and as
operators type them.
MemberList without a user (D44) is tested in access_test.py.
Revoked tokens (D42) and hashedPassword (D43) are tested in ../real/ops/security/users_test.py.

    KEELFS=build/cmd/keelfs SEED=7 tests/etcd/auth_test.py [NAME...]"""

from __future__ import annotations

import os
import re
import subprocess

import servers
from harness import tap

SEED = tap.SEED
REQUESTS = 6000 if tap.SOAK else 1000


# Danger: keelfs refuses a request that etcd allows, or the reverse.
@tap.test(limit=300)
def every_answer_about_users_is_the_one_that_etcd_gives(left: str, right: str) -> None:
    import compare
    import users
    tap.note("SEED=%d" % SEED)
    both = users.Both(left, right, SEED)
    world = both.world
    passwords: dict[str, str] = {}
    while both.sent < REQUESTS and not both.judge.mismatches:
        kind = world.random.randrange(100)
        who = world.random.choice(["root"] * 5 + ["ann", "ann", "bob", "cy", users.NOBODY, users.WRONG])
        if kind < 30:
            name, request = users.change(world)
            if name == "UserChangePassword" and passwords.get(request.name) == request.password:
                continue  # D45
            answer = both.call(users.AUTH + name, request, who)
            if name in ("UserAdd", "UserChangePassword") and hasattr(answer, "header"):
                passwords[request.name] = request.password
        elif kind < 40:
            name, request = users.question(world)
            both.call(users.AUTH + name, request, who)
        elif kind < 44:
            both.call(users.AUTH + "AuthEnable", users.pb.AuthEnableRequest(), who)
        elif kind < 45:
            both.call(users.AUTH + "AuthDisable", users.pb.AuthDisableRequest(), who)
        elif kind < 60:
            name = world.random.choice(users.NAMES)
            both.login(name, passwords.get(name, "one"))
        elif kind < 62:
            both.login(world.random.choice(users.NAMES), "wrong")
        else:
            method, request = users.keys(world)
            both.call(method, request, who)
    judge = both.judge
    both.close()
    tap.note("%d compared: %s" % (both.sent, ", ".join(
        "%s %d" % (m.rsplit("/", 1)[-1], n) for m, n in sorted(judge.compared.items()))))
    if judge.mismatches:
        raise tap.Failure("%d differences after %d requests\n%s\nSEED=%d" % (
            len(judge.mismatches), both.sent, "\n".join(compare.describe(m) for m in judge.mismatches[:5]), SEED))


# --- as typed ---

SESSION = """
user list
auth enable
user add root:rootpw
role add root
role add root
user grant-role root root
user add alice:alicepw
user add alice:x
user add bob --no-password
role add app
role grant-permission app readwrite /app/ --prefix
role grant-permission app read /pub
role grant-permission app write /w /x
role grant-permission app read /open --from-key
role get app
user grant-role alice app
user grant-role alice nope
user grant-role nope app
user get alice
user get alice --detail
put /app/a 1
auth enable
auth enable
put /app/a 1
--user alice:alicepw put /app/a 2
--user alice --password alicepw get /app/a
--user alice:wrong put /app/a 1
--user nobody:x put /app/a 1
--user bob:x put /app/a 1
--user alice:alicepw get /app/ --prefix
--user alice:alicepw get / --prefix
--user alice:alicepw get /pub
--user alice:alicepw put /pub 1
--user alice:alicepw put /w1 1
--user alice:alicepw get /w1
--user alice:alicepw del /w1
--user alice:alicepw del /w1 --prev-kv
--user alice:alicepw txn < \\nput /app/z 1\\nget /app/z\\n\\n
--user alice:alicepw txn < \\nput /app/z 1\\n\\nput /no 1\\n
--user alice:alicepw txn < value("/no") = "1"\\n\\nput /app/z 1\\n\\n\\n
--user alice:alicepw lock /app/l echo held
--user alice:alicepw lock /l echo held
--user alice:alicepw user get alice
--user alice:alicepw user get bob
--user alice:alicepw user list
--user alice:alicepw user add eve:x
--user alice:alicepw role get app
--user alice:alicepw role get root
--user alice:alicepw role add x
--user alice:alicepw endpoint health
endpoint health
--user alice:alicepw member list
--user root:rootpw user list
--user root:rootpw role list
--user root:rootpw put /any 1
--user root:rootpw compaction 2
--user root:rootpw user delete root
--user root:rootpw user revoke-role root root
--user root:rootpw role delete root
--user root:rootpw role revoke-permission app /pub
--user root:rootpw role revoke-permission app /pub
--user root:rootpw role revoke-permission app /app/ --prefix
--user alice:alicepw get /app/a
--user root:rootpw user revoke-role alice app
--user root:rootpw user revoke-role alice app
--user root:rootpw user delete bob
--user root:rootpw user delete bob
--user root:rootpw role delete app
--user root:rootpw role delete app
--user root:rootpw user passwd alice --interactive=false < newpw\\n
--user alice:alicepw get foo
--user alice:newpw get foo
--user root:rootpw auth disable
--user root:rootpw auth disable
auth disable
user delete root
user list
get /any
"""


def typed(address: str, line: str) -> str:
    """Returns the command's output, without the parts that differ between runs."""
    words, _, stdin = line.partition(" < ")
    done = subprocess.run(["etcdctl", "--endpoints", address, *words.split()], text=True,
                          input=stdin.replace("\\n", "\n"), capture_output=True,
                          env={**os.environ, "ETCDCTL_API": "3"})
    errors = "".join(e for e in done.stderr.splitlines(True) if not e.startswith("{"))  # its log has times
    text = "%d\n%s%s" % (done.returncode, done.stdout, errors)
    text = re.sub(r"127\.0\.0\.1:\d+", "HOST", text)
    return re.sub(r"\b[0-9a-f]{12,16}\b", "ID", re.sub(r"took = \S+", "took", text))


# Danger: an operator's script gets different output than from etcd.
@tap.test(limit=120, needs=("etcdctl",), soak="takes seconds of CPU")
def etcdctl_shows_what_it_shows_with_etcd(left: str, right: str) -> None:
    lines = SESSION.strip().splitlines()
    for number, line in enumerate(lines, 1):
        a, b = typed(left, line), typed(right, line)
        tap.expect(a == b, "line %d: etcdctl %s\netcd:   %s\nkeelfs: %s" % (number, line, a, b))
    tap.note("%d commands, equal" % len(lines))


class Cheap(servers.Pair):
    """Uses a low bcrypt cost, so that hashing does not dominate the test."""

    def __init__(self) -> None:
        cheap = ["--bcrypt-cost", "4"]
        super().__init__(lambda: servers.Etcd(cheap), lambda: servers.Keelfs(cheap), fresh=True)
        servers.rig.keelfs()


if __name__ == "__main__":
    servers.need_modules()
    tap.main(__doc__, lambda _: Cheap())

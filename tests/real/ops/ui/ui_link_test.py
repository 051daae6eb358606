#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real ui_link" tier=ci seconds=300
"""The one-time link of `keelfs ui`, in Chromium and for other local users."""

import base64
import contextlib
import datetime
import glob
import json
import os
import pwd
import re
import select
import socket
import ssl
import subprocess
import threading

from harness import remote, rig, stock_etcd, tap
from harness.browser import Browser
from harness.joined import context, machines
from harness.member import standalone
from harness.page import SLOW_BROWSER, click_undo, sign_in
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test
from harness.ui_command import KEY, Command

NOBODY = 65534


def forward(listener, port, wrap=lambda far: far):
    """Relays connections to a port, as `ssh -L` does."""
    def copy(near):
        with near, contextlib.suppress(OSError), wrap(socket.create_connection(("127.0.0.1", port))) as far:
            while data := (ready := select.select([near, far], [], [])[0][0]).recv(65536):
                (far if ready is near else near).sendall(data)

    with contextlib.suppress(OSError):
        while True:
            threading.Thread(target=copy, args=(listener.accept()[0],), daemon=True).start()


@test(limit=180)
def the_link_signs_one_tab_in_through_a_tunnel(base):
    n1, = machines("n1")
    n1.init("--tokens", "0")
    n1.write("cluster/conf", "one")
    with contextlib.closing(Browser(base)) as b, socket.create_server(("127.0.0.1", 0)) as tunnel:
        ui = Command(environment=n1.environment)
        threading.Thread(target=forward, args=(tunnel, ui.port), daemon=True).start()
        link = ui.link.replace(":%d/" % ui.port, ":%d/" % tunnel.getsockname()[1])
        b.open(link)
        b.sees("conf", "Sign out", limit=30)
        expect_equal((b.js("return location.hash"), b.command("Network.getAllCookies", {})["cookies"]), ("", []))
        b.click("conf")
        b.click("Edit")
        b.type("New value", "two")
        b.click("Save")
        b.sees("Saved as revision")
        expect_equal(n1.read("cluster/conf"), "two")
        b.sees(" via n1, keelfs", limit=30)
        b.js("document.querySelector('.author button').click()")
        b.sees("reported: host=%s uid=%d" % (socket.gethostname(), os.getuid()), "program=keelfs", "Member n1")
        expect(re.match(r"[^@]+@" + re.escape(socket.gethostname()), b.js("return who.innerText")), "the header's person")
        n1.write("cluster/conf", "three")
        b.sees("three")
        b.js("location.reload()")
        b.sees("three", "Sign out")
        b.click("Changes")
        b.click("Undo change " + n1.run("changes", "-n", "1").split()[0])
        b.click("Undo")
        b.sees(" via n1, undo", "(undone by ", limit=30)
        b.click("Members")
        b.sees("leader", "watcher")
        expect_equal([line["message"] for line in b.log("browser") if line["level"] == "SEVERE"], [], "errors")

        b.open(link)
        b.sees("This link has already been used")
        b.click("Retry")
        b.click("Sign out")
        expect_equal(tap.ended(ui.process), 0, "the exit status after signing out")
        expect("second use" in ui.close(), "the second use was not reported")


@test(limit=300, soak="each browser test takes seconds of CPU")
def a_folder_goes_back_to_a_local_time_and_names_who_changed_it(base):
    """Two users change a directory after sudo, on three days. The browser is 5.5 hours ahead of UTC."""
    rig.need_fuse()
    rig.skip_with_asan("libfaketime")
    library = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    if not library or subprocess.run(["sh", "-c", "echo 1 >/proc/self/loginuid"], stderr=subprocess.DEVNULL).returncode:
        raise tap.Skip("libfaketime is missing, or /proc/self/loginuid cannot be set")
    n1, = machines("n1")
    plain, hour = dict(n1.environment), 3600
    n1.environment.update(LD_PRELOAD=library[0], FAKETIME_TIMESTAMP_FILE=n1.root + "/clock", FAKETIME_NO_CACHE="1",
                          FAKETIME_DONT_FAKE_MONOTONIC="1", NO_FAKE_STAT="1")

    def set_clock(hours_ago):
        n1.write("clock.new", "%+d\n" % (-hours_ago * hour))
        os.rename(n1.root + "/clock.new", n1.root + "/clock")

    def compare(hours_ago):
        when = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(hours=5.5 - hours_ago)
        b.js("arguments[0].value = arguments[1]; arguments[0].dispatchEvent(new Event('input'))",
             b.find("From time"), when.strftime("%Y-%m-%dT%H:%M:%S"))
        b.click("Compare")

    set_clock(75)
    n1.init("--tokens", "0")
    for hours_ago, uid, script in ((74, 1, "mkdir app; echo good >app/conf; echo kept >app/key; chmod 600 app/key"),
                                   (50, NOBODY, "echo worse >app/conf; rm app/key"),
                                   (26, 1, "echo bad >app/conf; echo new >app/new")):
        set_clock(hours_ago)
        subprocess.run(["sh", "-ec", "echo %d >/proc/self/loginuid; %s" % (uid, script)], cwd=n1.mount, check=True)
    set_clock(0)
    with contextlib.closing(Browser(base)) as b, contextlib.closing(Command(environment=plain)) as ui:
        b.command("Emulation.setTimezoneOverride", {"timezoneId": "Asia/Kolkata"})
        b.open(ui.link)
        b.click("app/")
        b.sees("Live")
        b.click("A day ago")
        b.sees("Nothing has changed since then.")
        b.click("A week ago")
        b.sees("The history reaches back only to", "backup")
        compare(49)
        b.sees("2 keys differ")
        compare(51)
        b.sees("3 keys differ", "deleted /app/key")
        first, second = (pwd.getpwuid(uid).pw_name for uid in (1, NOBODY))
        expect_equal(b.js("return [...document.querySelectorAll('.differences > li')]"
                          ".map(row => [...row.querySelectorAll('.author strong')].map(name => name.innerText))"),
                     [[first, second], [second], [first]], "the authors of conf, key and new")
        b.click("Restore 3 keys")
        b.click("Restore")
        b.sees("Restored 3 keys")
    expect_equal({name: n1.read("cluster/app/" + name) for name in os.listdir(n1.mount + "/app")},
                 {"conf": "good\n", "key": "kept\n"}, "the files")
    expect_equal(os.stat(n1.mount + "/app/key").st_mode & 0o777, 0o600, "the mode of the deleted file")


@test(limit=180, soak=SLOW_BROWSER)
def a_client_certificate_gives_the_page_none_of_its_rights(base):
    """The tunnel presents a certificate that has the role root, as a browser would."""
    n1, = machines("n1")
    n1.init("--tokens", "0")
    for words in ("user add app:pw", "role add app", "role grant-permission app readwrite --prefix /app/",
                  "user grant-role app app", "put /secret 1", "put /app/conf good", "put /app/conf bad"):
        n1.run(*words.split())
    number, tls = n1.run("changes", "-n", "1").split()[0], context(n1, n1)
    tls.maximum_version = ssl.TLSVersion.TLSv1_2  # the session tickets of 1.3 would make recv() wait
    with contextlib.closing(Browser(base)) as b, socket.create_server(("127.0.0.1", 0)) as tunnel:
        threading.Thread(target=forward, args=(tunnel, n1.port, lambda far: tls.wrap_socket(far, server_hostname="127.0.0.1")),
                         daemon=True).start()
        b.open("http://127.0.0.1:%d/ui/#/changes" % tunnel.getsockname()[1])
        sign_in(b)
        click_undo(b, number)
        b.click("Undo")
        b.sees("by app, undo")
        expect_equal((n1.read("cluster/app/conf"), "/secret" in b.text()), ("good", False))
        refusal = b.js("""return import('./tasks.js').then(tasks => tasks.readingTask({}, { from: '/secret' }))
            .then(() => 'a list', error => error.message)""")
        expect("Permission denied" in refusal, refusal)


@test(limit=180, soak=SLOW_BROWSER)
def a_link_with_a_password_undoes_and_restores_in_stock_etcd(base):
    folder = next(stock_etcd.versions(), None)
    if folder is None:
        raise tap.Skip("etcd is not installed")
    with stock_etcd.Etcd(folder[0], base + "/etcd") as etcd:
        where = ["--endpoints", etcd.ready().url]
        for words in ("put /conf first", "put /conf good", "put /conf bad", "user add root:pw", "role add root",
                      "user grant-role root root", "auth enable"):
            remote.run(*where, *words.split(), check=True)
        where.append("--user=root:pw")
        with contextlib.closing(Command(*where)) as ui, contextlib.closing(Browser(base)) as b:
            b.open(ui.link)
            b.sees("Sign out", limit=30)
            b.click("Changes")
            click_undo(b, 4)
            b.click("Undo")
            b.sees("Undid change 4 ")
            b.js("location.hash = '#/keys//conf'")
            b.sees("good", "Revision 5 (current)")
            b.click("Restore Revision 2")
            b.sees("Restored revision 2 as revision 6.")
        expect_equal(remote.run(*where, "get", "/conf", "--print-value-only").stdout, "first\n")


@test(limit=60)
def only_the_caller_can_use_the_link_and_only_once(base):
    rig.need_root("becoming another user")
    with standalone(base=base) as server:
        remote.run("--endpoints", server.endpoint, "put", "/conf", "1")
        ui = Command("--endpoints", server.endpoint, environment=dict(os.environ, SUDO_UID="1234"))
        expect_equal(ui.post("/v3/ui/sign-in", ui.secret, user=NOBODY), None, "another user with the link")
        for path in ("/v3/ui/sign-in", "/v3/ui/sign-out", "/v3/kv/range", "/metrics"):
            for token in ("", "0" * 32, ui.secret + "0", ui.secret[:-1]):
                expect_equal(ui.post(path, token, KEY)[0], 401, path)
        expect_equal(ui.post("/v3/kv/range", ui.secret, KEY)[0], 401, "the link's secret in place of a token")
        token = ui.sign_in(user=1234)  # the user behind sudo
        expect_equal(ui.post("/v3/ui/sign-in", ui.secret)[0], 401, "a second use")
        expect('"value":"MQ=="' in ui.post("/v3/kv/range", token, KEY)[1], "the value")
        expect("etcd_server_has_leader" in ui.post("/metrics", token)[1], "the metrics")
        expect_equal(ui.post("/v3/kv/range", token, KEY, user=NOBODY), None, "another user with the token")
        expect_equal(ui.post("/v3/auth/user/add", token, '{"name":"x"}')[0], 404, "a call that the page never makes")
        for body in ("", "{", '{"key":5}', KEY + KEY):
            expect(ui.post("/v3/kv/range", token, body)[0] in (200, 400), "the body %r" % body)
        server.kill()
        expect_equal(ui.post("/v3/kv/range", token, KEY)[0], 502, "without the member")
        server.start()
        tap.wait_until(lambda: ui.post("/v3/kv/range", token, KEY)[0] == 200, 20, "a read after the member's restart")
        expect("the local user with ID 65534" in ui.close(), "the other user was not reported")
        expect_equal(ui.process.returncode, 0, "the exit status after Ctrl-C")


@test(limit=60)
def a_link_expires_and_has_the_rights_of_its_user(base):
    with standalone(base=base, arguments=["--bcrypt-cost=4"]) as server:
        where = ["--endpoints", server.endpoint]
        ui = Command(*where, "--ttl=1s")
        expect_equal(tap.ended(ui.process), 1, "the exit status")
        expect("the link expired" in ui.close(), "the reason")
        expect_equal(remote.run(*where, "ui", "--ttl=1h").returncode, 128, "a link for an hour")
        for words in ("user add root:r", "user grant-role root root", "user add app:a", "role add app",
                      "role grant-permission app read /conf", "user grant-role app app", "auth enable"):
            expect_equal(remote.run(*where, *words.split()).returncode, 0, words)
        ui = Command(*where, "--user=app:a", "--port=%d" % free_ports(1)[0])
        expect("choose another --port" in remote.run(*where, "--user=app:a", "ui", "--port=%d" % ui.port).stderr, "port")
        token = ui.sign_in()
        expect("permission denied" in ui.post("/v3/kv/range", token, '{"key":"eA=="}')[1], "another key")
        server.kill()
        server.start()  # the member forgets its tokens
        tap.wait_until(lambda: ui.post("/v3/kv/range", token, KEY)[0] == 200, 20, "a read with a new login")
        ui.close()


@test(limit=60)
def a_link_logs_in_again_before_it_lists_changes(base):
    """A change of the roles makes a JWT too old for reading, but not for the member's status."""
    with open(base + "/secret", "w") as file:
        file.write("0123456789abcdef" * 2)
    tokens = "--auth-token=jwt,sign-method=HS256,priv-key=%s/secret" % base
    with standalone(base=base, arguments=["--bcrypt-cost=4", tokens]) as server:
        where = ["--endpoints", server.endpoint]
        for words in ("put /conf 1", "user add root:r", "user grant-role root root", "auth enable"):
            remote.run(*where, *words.split(), check=True)
        where.append("--user=root:r")
        with contextlib.closing(Command(*where)) as ui:
            token = ui.sign_in()
            remote.run(*where, "role", "add", "app", check=True)
            last = json.loads(ui.post("/v3/page/history", token, KEY)[1].splitlines()[-1])["result"]
        expect_equal(base64.b64decode(last.get("messages", "")), b"")
        expect_equal([change["number"] for change in json.loads(base64.b64decode(last["json"]))["changes"]], [2])


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())

"""A member that serves the web page, and the steps that tests take on that page."""

import base64
import contextlib
import http.client
import json
import re
from collections.abc import Iterator
from typing import Any

from harness import cluster, rig
from harness.browser import ENTER, Browser
from harness.member import Member
from harness.ports import free_ports
from harness.tap import expect

SLOW_BROWSER = "each browser test takes seconds of CPU"


def coded(text: str | bytes) -> str:
    return base64.b64encode(text if isinstance(text, bytes) else text.encode()).decode()


class PageHost(Member):
    """A node that only serves, with a browser's restrictions on."""

    def __init__(self, base: str, *arguments: str, mounts: tuple[str, ...] = (), start: bool = True) -> None:
        super().__init__(base=base, mounts=mounts, arguments=["--listen-client-urls", "http://127.0.0.1:0",
                                                              "--advertise-client-urls", "http://127.0.0.1:1",
                                                              "--bcrypt-cost", "4", *arguments])
        if start:
            self.start()

    def wait_ready(self, limit: int = 20) -> None:
        super().wait_ready(limit)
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
    """One member and one browser, shared by the tests that need no other."""

    plain = None

    def __init__(self) -> None:
        rig.keelfs()
        self.base = rig.directory()
        self.browser: Browser | None = None
        self.server: PageHost | None = None

    def ensure(self) -> None:
        if self.browser is None:
            self.browser = Browser(self.base)
        if self.server is None or not self.server.alive():
            self.server = PageHost(self.base)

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


def key_page(b: Browser, s: PageHost, key: str) -> None:
    b.open("about:blank")
    b.open("%s/ui/#/keys/%s" % (s.url, key))


def put_many(s: PageHost, names: list[str]) -> None:
    for start in range(0, len(names), 125):
        s.ask("kv/txn", success=[{"request_put": {"key": coded(name)}} for name in names[start:start + 125]])


def rows(b: Browser, selector: str) -> list[str]:
    return [" ".join(text.split())
            for text in b.js("return [...document.querySelectorAll(arguments[0])].map(e => e.innerText)", selector)]


def compare_folder(b: Browser, s: PageHost, folder: str, revision: int) -> None:
    b.open("about:blank")
    b.open("%s/ui/#/folder/%s" % (s.url, folder))
    b.sees(", at revision", "Live")
    b.type("From revision", str(revision))
    b.click("Compare")


def mounted() -> contextlib.closing[PageHost]:
    rig.need_fuse()
    rig.need_root("chown")
    return contextlib.closing(PageHost(rig.directory(), mounts=("m",)))


def click_undo(b: Browser, number: int | str) -> None:
    b.point("Undo change %s" % number)
    b.click_in_place()


@contextlib.contextmanager
def three_members(*flags: str) -> Iterator[list[PageHost]]:
    ports = free_ports(6)
    urls = ["http://127.0.0.1:%d" % port for port in ports]
    initial = ",".join("n%d=%s" % (n + 1, urls[n]) for n in range(3))
    with contextlib.ExitStack() as stack:
        members = [stack.enter_context(contextlib.closing(PageHost(
            rig.directory(), "--name=n%d" % (n + 1), "--listen-peer-urls=" + urls[n], "--initial-advertise-peer-urls=" + urls[n],
            "--listen-client-urls=" + urls[n + 3], "--initial-cluster=" + initial, *flags, start=False))) for n in range(3)]
        cluster.start_together(members)
        yield members


def add_users(s: PageHost, prefix: str = "/") -> None:
    for name in ("root", "app"):
        s.ask("auth/role/add", name=name)
        s.ask("auth/user/add", name=name, password="pw")
        s.ask("auth/user/grant", user=name, role=name)
    s.ask("auth/role/grant", name="app",
          perm={"permType": "READWRITE", "key": coded(prefix), "range_end": coded(prefix[:-1] + "0")})
    s.ask("auth/enable")


def log_in(s: PageHost, name: str) -> str:
    return str(s.ask("auth/authenticate", name=name, password="pw")["token"])


def sign_in(b: Browser, password: str = "pw", name: str = "app") -> None:
    b.sees("requires a user name", limit=20)
    b.type("User name", name)
    b.type("Password", password)
    b.press(ENTER)

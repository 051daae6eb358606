#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real ui_sign_out" tier=ci seconds=300
"""Signing out of the web page ends the session of every tab, whatever the tab is doing at that time."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator

from harness import rig, tap
from harness.browser import Browser
from harness.page import SLOW_BROWSER, PageHost, Rig, add_users, coded, key_page, sign_in, three_members
from harness.tap import expect, expect_equal, test

# Chromium's page chrome://discards has a row for each tab, with its state and the links that discard it.
TAB_ROW = """const tabs = document.querySelector('discards-main')?.shadowRoot?.querySelector('discards-tab')?.shadowRoot;
    const row = [...tabs?.querySelectorAll('tr') ?? []].find(one => one.innerText.includes(arguments[0]));"""
DISCARD = TAB_ROW + """[...row?.querySelectorAll('[is=action-link]') ?? []].find(link => /Urgent/.test(link.innerText))?.click();
    return row?.innerText.includes('discarded');"""
ENABLE_DISCARDS = """const button = document.querySelector('chrome-urls-app')?.shadowRoot?.querySelector('cr-button');
    if (button?.innerText.includes('Enable')) button.click();
    return button?.innerText.includes('Disable');"""


def read_status(s: PageHost, token: str) -> int:
    return s.http("POST", "/v3/kv/range", json.dumps({"key": coded("/a")}), Authorization=token)[0]


def begin_session(b: Browser, s: PageHost, name: str = "app") -> str:
    key_page(b, s, "/a")
    sign_in(b, name=name)
    b.sees("private", "No older revisions.")
    return str(b.js("return JSON.parse(sessionStorage.user)[1]"))


@contextlib.contextmanager
def signed_in(b: Browser) -> Iterator[PageHost]:
    """Afterwards, the tab must be signed out, and its token revoked."""
    with contextlib.closing(PageHost(rig.directory())) as own:
        own.put("/a", "private")
        add_users(own)
        token = begin_session(b, own)
        yield own
        b.sees("requires a user name")
        expect("private" not in b.text(), b.text())
        expect_equal(read_status(own, token), 401, "the tab's token")


def sign_out_in_another_tab(b: Browser, s: PageHost, name: str = "app") -> None:
    with b.other_tab():
        begin_session(b, s, name)
        b.click("Sign out")
        b.sees("requires a user name")


@test(limit=120)
def a_tab_that_showed_another_address_comes_back_signed_out(b: Browser, s: PageHost) -> None:
    with signed_in(b) as own:
        b.js("addEventListener('unload', () => {})")  # this keeps the page out of the back-forward cache
        b.open(s.url + "/version")
        sign_out_in_another_tab(b, own)
        b.back()


@test(limit=120, soak=SLOW_BROWSER)
def a_page_from_the_back_forward_cache_is_signed_out(b: Browser, s: PageHost) -> None:
    with signed_in(b) as own:
        b.js("addEventListener('pageshow', event => (sessionStorage.wasCached = event.persisted), true)")
        b.open(s.url + "/version")
        sign_out_in_another_tab(b, own)
        b.back()
        b.sees("requires a user name")
        expect_equal(b.js("return sessionStorage.wasCached"), "true", "whether the browser had cached the page")


@test(limit=120, soak=SLOW_BROWSER)
def a_frozen_tab_is_signed_out_by_another_user_of_the_browser(b: Browser, s: PageHost) -> None:
    with signed_in(b) as own:
        b.command("Page.setWebLifecycleState", {"state": "frozen"})
        sign_out_in_another_tab(b, own, "root")
        b.command("Page.setWebLifecycleState", {"state": "active"})


@test(limit=180, soak=SLOW_BROWSER)
def a_discarded_tab_comes_back_signed_out(_b: Browser, _s: PageHost) -> None:
    """Chromium discards no tab that the driver has touched. So the page opens that tab, which inherits the session."""
    with contextlib.closing(Browser(rig.directory())) as b, signed_in(b) as own:
        b.js("window.other = open('#/changes')")
        tap.wait_until(lambda: b.js("return other.document.body?.innerText.includes('Sign out')"), 20, "the second tab", 0.2)
        b.js("sessionStorage.clear()")
        b.command("Page.bringToFront", {})
        b.open("chrome://chrome-urls")
        tap.wait_until(lambda: b.js(ENABLE_DISCARDS), 20, "the setting for Chromium's internal pages", 0.5)
        b.open("chrome://discards")
        tap.wait_until(lambda: b.js(DISCARD, "#/changes"), 20, "the discarding of the tab", 0.5)
        begin_session(b, own)
        b.click("Sign out")
        b.sees("requires a user name")
        b.switch_to_tab("#/changes")


@test(limit=180, soak=SLOW_BROWSER)
def the_button_revokes_the_tokens_of_all_tabs_on_all_members(b: Browser, s: PageHost) -> None:
    with three_members() as members:
        members[0].put("/a", "private")
        add_users(members[0])
        tokens = [begin_session(b, members[1])]
        b.open(s.url + "/version")
        with b.other_tab():
            tokens.append(begin_session(b, members[1]))
            b.click("Sign out")
            b.sees("requires a user name")
        b.back()
        b.sees("requires a user name")
        expect_equal([read_status(member, token) for member in members for token in tokens], [401] * 6)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: Rig())

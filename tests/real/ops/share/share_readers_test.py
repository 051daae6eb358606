#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real share_readers" tier=soak seconds=1800 online
"""What a service needs beside its own settings: a certificate in another share, its unit, and Postfix's maps."""

import dataclasses
import tempfile

from harness import catalogue, machine_disk, release, scene
from harness.scene import AWAIT, CONF, RESET, START_SHARE, STOP_SHARE, scenario
from harness.tap import expect, expect_equal

WEB_AND_MAIL = dataclasses.replace(catalogue.read("nginx"), title="mail-and-web", packages="nginx dovecot-imapd postfix")
HTTPS, IMAPS = 443, 993
RELOADS = "journalctl -u keelfs-reload@dovecot | grep -c Finished"
UNIT = "/etc/systemd/system/app.service"
VIRTUAL = "/etc/postfix/virtual"


def issue(m, site, serial):
    """Writes the files and links that certbot does."""
    m.must(f"""cd /etc/letsencrypt; mkdir -p archive/{site} live/{site}
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={site}-{serial} \
            -keyout archive/{site}/privkey{serial}.pem -out archive/{site}/fullchain{serial}.pem 2>/dev/null
        for f in privkey fullchain; do ln -sf ../../archive/{site}/${{f}}{serial}.pem live/{site}/$f.pem; done""")


def add_site(m, site, port):
    live = "/etc/letsencrypt/live/" + site
    m.must(f"""echo 'server {{ listen {port} ssl; ssl_certificate {live}/fullchain.pem;
        ssl_certificate_key {live}/privkey.pem; }}' >{CONF}/{site}.conf""")


def expect_certificate(s, name, *ports):
    for m in s.all:
        for port in ports:
            s.eventually(m, f"timeout 3 openssl s_client -connect 127.0.0.1:{port} </dev/null | grep 'subject=.*{name}'")


@scenario(WEB_AND_MAIL, machines=2)
def nginx_and_dovecot_get_a_renewed_certificate(s, n1, n2):
    n1.must("mkdir /etc/letsencrypt")
    issue(n1, "www", 1)
    add_site(n1, "www", HTTPS)
    n1.must("""printf '%s\\n' 'ssl_cert = </etc/letsencrypt/live/www/fullchain.pem' \
        'ssl_key = </etc/letsencrypt/live/www/privkey.pem' >/etc/dovecot/local.conf; systemctl reload nginx""")
    s.share("--directory /etc/nginx --directory /etc/letsencrypt --ignore .certbot.lock")
    for m in s.all:
        m.must("systemctl start dovecot; keelfs share dovecot --directory /etc/dovecot --directory /etc/letsencrypt --yes")
    expect_certificate(s, "www-1", HTTPS, IMAPS)
    issue(n1, "www", 2)
    expect_certificate(s, "www-2", HTTPS, IMAPS)

    n2.must("keelfs share dovecot --publish")
    reloads = n2.must(RELOADS)
    s.spread(n1)
    expect_equal(n2.must(RELOADS), reloads, "Dovecot's reloads after an edit of nginx's own files")

    n2.must("systemctl stop keelfs-share@dovecot")
    issue(n1, "www", 3)
    expect_certificate(s, "www-3", HTTPS)
    n2.must(AWAIT + "; systemctl start keelfs-share@dovecot")
    expect_certificate(s, "www-3", IMAPS)

    n2.must("keelfs share --stop nginx 2>&1 | grep 'dovecot reads /etc/letsencrypt'")
    s.expect_warning("share_not_carried", n2)
    n2.must("keelfs share --stop dovecot --directory /etc/letsencrypt")
    s.until("the end of the warning", lambda: "share_not_carried" not in n2.warnings())

    n2.must("keelfs share --stop dovecot; keelfs share 2>&1 | sed -n 's/^  keelfs share .*/& --yes/p' >/root/commands")
    n2.must("sh -e /root/commands && keelfs share dovecot | grep 'Reads: */etc/letsencrypt'")
    issue(n1, "www", 4)
    expect_certificate(s, "www-4", HTTPS, IMAPS)


@scenario(machines=2)
def a_site_that_precedes_its_certificate_in_another_share_needs_no_person(s, n1, n2):
    checks = "journalctl -u keelfs-share@nginx | grep -c 'the check of'"
    n1.must("mkdir /etc/letsencrypt; touch /etc/letsencrypt/cli.ini")
    s.share()
    for m in s.all:
        m.must("keelfs share /etc/letsencrypt --yes")
    add_site(n1, "new", HTTPS)
    s.expect_warning("share_held_back", n1)
    failures = n1.must(checks)
    issue(n1, "other", 1)
    s.eventually(n2, "test -e /etc/letsencrypt/live/other/privkey.pem")
    expect_equal(n1.must(checks), failures, "the failed checks after an unrelated file")

    n2.must("systemctl stop keelfs-share@*letsencrypt*")
    issue(n1, "new", 1)
    s.eventually(n2, "keelfs status | tr -s ' \\n' ' ' | grep 'it keeps its earlier'")
    n2.must("systemctl start multi-user.target")
    expect_certificate(s, "new-1", HTTPS)
    s.settle()


@scenario(machines=2)
def a_unit_and_its_drop_ins_are_tried_and_taken_back(s, n1, n2):
    def expect_word(word, *machines):
        for m in machines:
            s.eventually(m, f"grep -z WORD={word} /proc/$(systemctl show -P MainPID app)/environ")

    share = f"keelfs share app --directory {UNIT} --directory {UNIT}.d --restart=false --yes"
    n1.must(f"""mkdir {UNIT}.d; printf '%s\\n' '[Service]' 'ExecStart=/bin/sleep infinity' ExecReload=true \
        Environment=WORD=one >{UNIT}; systemctl start app; {share}""")
    for path in "", "/multi-user.target.wants", "/nginx.service", "/keelfs-share@app.service.d":
        n1.must(f"keelfs share app --directory /etc/systemd/system{path} --yes 2>&1 | grep 'cannot share'")
    n2.must(share + " && systemctl start app")
    expect_word("one", n1, n2)
    n1.must(f"sed s/one/two/ {UNIT} >/root/unit; touch -d 2001-01-01 /root/unit; cp -p /root/unit {UNIT}")
    expect_word("two", n1, n2)

    for typo in "s/sleep/slepe/", "s/ExecStart/ExecStrat/":
        n1.must(f"sed -i {typo} {UNIT}; ! keelfs share app --publish")
        n1.must(f"cmp /root/unit /cluster{UNIT} && keelfs share app --reset --yes")
        expect_word("two", n1, n2)

    n1.must(f"""touch /root/only-here
        printf '%s\\n' '[Service]' 'ExecStartPre=test -e /root/only-here' Environment=WORD=three >{UNIT}.d/new.conf""")
    s.expect_warning("share_held_back", n2)
    expect_word("three", n1)
    expect_word("two", n2)


def expect_alias(s, name, *machines):
    for m in machines or s.all:
        s.eventually(m, f"test $(postmap -q info hash:{VIRTUAL}) = {name}")


def add_map(m):
    m.must(f"echo info ann >{VIRTUAL}; postmap {VIRTUAL}; postconf virtual_alias_maps=hash:{VIRTUAL}")


@scenario("postfix", machines=2)
def each_machine_builds_the_maps_of_postfix(s, n1, n2):
    add_map(n1)
    n1.must("""echo 'boss: ann' >/etc/postfix/aliases; postalias /etc/postfix/aliases
        postconf 'alias_maps=hash:$config_directory/aliases'""")
    s.share()
    expect_alias(s, "ann")
    expect_equal(n2.must("postalias -q boss /etc/postfix/aliases").strip(), "ann", "the alias")
    n2.must(f"echo info bob >{VIRTUAL}")
    expect_alias(s, "bob")

    n2.must(f"echo nonsense >>/etc/postfix/master.cf; echo info eve >{VIRTUAL}; postmap {VIRTUAL}; ! {AWAIT}")
    n2.must(RESET)
    expect_alias(s, "bob")

    n2.must(f"keelfs share postfix --check '! grep carl {VIRTUAL}'")
    n1.must(f"echo info carl >{VIRTUAL}")
    s.expect_warning("share_held_back", n2)
    expect_alias(s, "carl", n1)
    expect_alias(s, "bob", n2)

    n2.must(f"keelfs share postfix --check '! grep carl {VIRTUAL} && (! grep fred {VIRTUAL} || sleep 20)'")
    n1.must(f"echo info fred >{VIRTUAL}")
    expect_alias(s, "fred", n2)
    n2.must(STOP_SHARE)
    expect_alias(s, "bob", n2)
    n2.must(START_SHARE + "; keelfs share postfix --check true")

    n2.must("systemctl stop postfix postfix@-")
    n1.must(f"echo info dora >{VIRTUAL}")
    expect_alias(s, "dora")
    expect_equal(n1.must("find /cluster/etc/postfix -name '*.db'; find /etc/postfix -name '.#*'").strip(), "", "leftovers")


@scenario("postfix", machines=2)
def a_map_has_the_owner_group_and_mode_of_its_source(s, n1, n2):
    add_map(n1)
    n1.must(f"chown postfix:mail {VIRTUAL} {VIRTUAL}.db; chmod 640 {VIRTUAL} {VIRTUAL}.db")
    s.share()
    n1.must(f"echo info bob >{VIRTUAL}")
    expect_alias(s, "bob")
    for m in s.all:
        expect_equal(m.must(f"stat -c '%U:%G %a' {VIRTUAL}.db").strip(), "postfix:mail 640", "the map on " + m.name)


@scenario("postfix", machines=2)
def maps_that_an_earlier_release_has_shared_become_local(s, n1, n2):
    drop_in = "/run/systemd/system/keelfs-share@postfix.service.d"
    add_map(n1)
    with tempfile.TemporaryDirectory() as folder:
        old = machine_disk.pack_program(release.build("0.12.0"), folder)
        s.each(lambda m: machine_disk.put_program(m, old, "/root/old"))
    for m in s.all:
        m.must(f"""mkdir -p {drop_in}
            printf '%s\\n' '[Service]' ExecStart= 'ExecStart=/root/old sharing start postfix' >{drop_in}/old.conf
            systemctl daemon-reload; /root/old share postfix --yes""")
    n1.must(f"echo info bob >{VIRTUAL}")
    s.expect_words(VIRTUAL, "bob")
    expect_alias(s, "ann")
    expect(n1.attempt(f"test -f /cluster{VIRTUAL}.db")[0] == 0, "the earlier release has not shared the map")
    for m in s.all:
        m.must(f"rm -r {drop_in}; systemctl daemon-reload; systemctl restart keelfs-share@postfix")
    expect_alias(s, "bob")
    n2.must(f"echo info carl >{VIRTUAL}")
    expect_alias(s, "carl")
    s.settle()


if __name__ == "__main__":
    scene.main(__doc__)

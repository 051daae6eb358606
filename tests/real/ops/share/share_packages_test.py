#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real catalogue of packages" tier=soak seconds=3600 online release=catalogue
"""Debian's package tools work on a shared service as they do without keelfs."""

import dataclasses

from harness import catalogue, scene
from harness.scene import AWAIT, RESTART, scenario
from harness.tap import expect, expect_equal

DPKG = "dpkg --force-confold "
CONFFILE = "/etc/nginx/fastcgi_params"
WITH_TOOLS = dataclasses.replace(catalogue.read("nginx"), title="nginx-tools", packages="nginx git etckeeper unattended-upgrades")
# Makes a security update of nginx with a changed conffile, and a repository that has it.
MAKE_UPDATE = r"""set -e; mkdir /srv/repo; cd /srv/repo
old=$(dpkg-deb -f /debs/nginx.deb Version)
for p in nginx nginx-common; do
    dpkg-deb -R /debs/$p.deb /root/$p
    sed -i "s/$old/$old+1/g" /root/$p/DEBIAN/control
    [[ $p == nginx ]] || echo '# upgraded' >>/root/$p/etc/nginx/fastcgi_params
    dpkg-deb -Znone -b /root/$p $p.deb
    { dpkg-deb -f $p.deb
        printf 'Filename: ./%s\nSize: %s\nSHA256: %.64s\n\n' $p.deb $(stat -c %s $p.deb) "$(sha256sum <$p.deb)"; } >>Packages
done
printf 'Origin: Debian\nLabel: Debian-Security\nCodename: bookworm-security\nDate: %s\nSHA256:\n %.64s %s Packages\n' \
    "$(date -Ru)" "$(sha256sum <Packages)" $(stat -c %s Packages) >Release
echo 'deb [trusted=yes] copy:/srv/repo ./' >/etc/apt/sources.list"""
UPDATE = DPKG + "-i /srv/repo/*.deb"


def with_module(name, module):
    service = catalogue.read(name)
    return dataclasses.replace(service, title=name + "-module", packages=service.packages + " " + module)


def make_update(s):
    s.fleet.put_debs("nginx", "nginx-common")
    s.each(lambda m: m.must(MAKE_UPDATE))


@scenario()
def machines_are_upgraded_and_purged_in_turn(s, n1, n2, n3):
    make_update(s)
    s.share()
    n1.must(UPDATE)
    s.settle()
    expect_equal(["upgraded" in text for text in s.read(CONFFILE)], [True, False, False], "the changed conffile")
    n1.must("keelfs share | grep " + CONFFILE)
    for m in n2, n3:
        m.must(UPDATE)
    s.eventually(n1, "grep upgraded /cluster" + CONFFILE)
    s.settle()

    s.wanted = s.highest = 110
    n2.must("edit 110; " + UPDATE)
    s.settle()

    n3.must(DPKG + "--purge nginx nginx-common")
    s.holds("the others keep their files", lambda: n1.attempt("nginx -t")[0] == 0)
    n3.must(UPDATE + " && systemctl start nginx")
    s.settle()


@scenario(WITH_TOOLS)
def unattended_upgrades_and_etckeeper_work(s, n1, n2, n3):
    make_update(s)
    s.share()
    s.spread(n2)
    n1.must("cd /etc; etckeeper commit shared; git grep -q 'return 200 %d' HEAD" % s.wanted)
    n1.must("tar -c --one-file-system -C / etc | tar -t | grep nginx/nginx.conf")
    n1.must("systemctl stop keelfs")
    for m in s.all:
        output = m.must("apt-get -qq update && unattended-upgrade -v")
        expect(m.must("dpkg-query -Wf '${Version}' nginx").endswith("+1"), "%s lacks the update: %s" % (m.name, output))
    n1.must("systemctl start keelfs")
    s.eventually(n2, "grep upgraded /cluster" + CONFFILE)
    s.settle()


def install_and_remove(s, module, use):
    """`use` is shell text that makes the configuration depend on the module."""
    n1, n2, n3 = s.all
    install = DPKG + "-i /debs/%s.deb" % module
    s.fleet.put_debs(module)
    s.each(lambda m: m.must("dpkg --purge " + module))
    s.share()
    n1.must(install)
    s.spread(n1)
    n2.must(RESTART)
    s.expect_number(n2)

    for m in n2, n3:
        m.must(install)
    s.spread(n1, use + "; ")
    n3.attempt("dpkg --remove %s; %s" % (module, AWAIT))
    s.holds("n2 can restart", lambda: n2.attempt(RESTART)[0] == 0)
    s.expect_number(n1, n2)


@scenario(with_module("nginx", "libnginx-mod-stream"))
def a_module_of_nginx_affects_only_its_machine(s, *_):
    install_and_remove(s, "libnginx-mod-stream", "echo 'stream { }' >>/etc/nginx/nginx.conf")


@scenario(with_module("apache2", "libapache2-mod-xsendfile"))
def a_module_of_apache_affects_only_its_machine(s, *_):
    install_and_remove(s, "libapache2-mod-xsendfile", "echo 'XSendFile on' >/etc/apache2/conf-enabled/x.conf")


if __name__ == "__main__":
    scene.main(__doc__)

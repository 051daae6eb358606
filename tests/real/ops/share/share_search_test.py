#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real share_search" tier=ci seconds=2400 online uninstrumented
"""What `keelfs share NAME` finds without flags, under a real systemd. The services and packages are stand-ins with the
layouts of real ones. The machines need root, and the catalogue's Debian."""

import re

from harness import rig, tap
from harness.stand_in import ENABLED, cluster
from harness.tap import expect, expect_equal, test

in_the_soak = test(limit=600, soak="boots machines, and waits for trials")
UNITS = "/lib/systemd/system/"


def unit(*lines):
    return "\n".join(("[Service]", *lines, ENABLED))


def reader(path, *lines):
    """A daemon that copies its file to /run/UNIT at each start."""
    return unit("ExecStartPre=cp %s /run/%%N" % path, "ExecStart=tail -f /dev/null " + path, *lines)


def install(m, package, files, fields=""):
    top = "/tmp/" + package
    control = "Package: %s\nVersion: 1\nArchitecture: all\nMaintainer: root\nDescription: test\n%s" % (package, fields)
    for path, text in {**files, "/DEBIAN/control": control}.items():
        m.must("mkdir -p $(dirname %s)" % (top + path))
        m.put(top + path, text)
    m.must("chmod -R go+rX {0} && dpkg-deb -b {0} {0}.deb && dpkg -i {0}.deb && systemctl daemon-reload".format(top))


def paths_in(printed):
    return re.findall(r"(?m)^(?:Directory|File): +(\S+)", printed)


def units_of(m, share):
    return re.search(r"(?m)^%s +\S+ +\S+ +(\S+(?: \S+service)*)" % share, m.must("keelfs share"))[1].split()


def local_in(printed):
    return re.search(r"(?m)^Local:((?: +\S+\n)+)", printed)[1].split()


@test(limit=600)
def the_command_finds_paths_and_units(_):
    with cluster(1, share=None) as (m,):
        # Like dhcpd: the directory is common, and the files are in a second package.
        install(m, "other", {"/etc/dhcp/client.conf": "other\n", "/etc/web/conf.d/main": "", "/etc/web/web.conf": ""})
        install(m, "x-dhcp-common", {"/etc/dhcp/server.conf": "", "/etc/leases.map": ""}, "Source: x-dhcp\n")
        install(m, "x-dhcp-client", {"/etc/client.map": ""}, "Source: x-dhcp\n")
        install(m, "x-dhcp-server", {
            "/etc/default/served": "ARGS='-f /etc/named-by-default.cf -k /etc/keelfs/pki/ca.crt -r /etc/hosts'\n",
            "/etc/web/conf.d/dhcp": "", "/etc/logrotate.d/served": "",
            UNITS + "served.service": "[Unit]\nConditionPathExists=/etc/only-named.cf\n" + unit(
                "EnvironmentFile=/etc/default/served", "EnvironmentFile=-/etc/default/keelfs", "ExecStart=sleep 1d")
        }, "Source: x-dhcp\nDepends: x-dhcp-common (>= 1)\n")
        m.must("touch /etc/only-named.cf /etc/named-by-default.cf /etc/default/keelfs && systemctl start served")
        printed = m.say("keelfs share x-dhcp-server")
        expect_equal(paths_in(printed), ["/etc/dhcp", "/etc/leases.map", "/etc/named-by-default.cf", "/etc/only-named.cf",
                                         "/etc/default/served"], "the paths")
        expect_equal(local_in(printed)[:1], ["/etc/dhcp/client.conf"], "another package's file")
        expect({"/etc/logrotate.d/served", "/etc/web/conf.d/dhcp"} <= set(local_in(printed)), printed)
        expect_equal(m.must("ls /cluster/etc/dhcp"), "server.conf", "the shared files")

        # Like stunnel4: the plain unit is idle. Instances for connections, and jobs, are no daemons.
        install(m, "tunnel4", {
            "/etc/tunnel/a.conf": "one\n", UNITS + "tunnel4.service": unit("ExecStart=sleep 1d"),
            UNITS + "tunnel@.service": reader("/etc/tunnel/%i.conf"),
            UNITS + "login@.service": unit("ExecStart=sleep 1d"),
            UNITS + "tunnel-session@.service": "[Service]\nExecStart=cat /etc/tunnel/a.conf\n",
            UNITS + "tunnel-dump@.service": unit("Type=oneshot", "ExecStart=cat /etc/tunnel/a.conf")})
        m.must("systemctl start tunnel@a")
        expect("tunnel@a.service" in m.say("keelfs share tunnel4 && keelfs share --stop tunnel4"), "the instance is missing")
        m.say("systemctl start tunnel4 login@a && keelfs share tunnel4 && systemctl stop tunnel4 login@a")
        expect_equal(units_of(m, "tunnel4"), ["tunnel4.service", "tunnel@*.service"], "the units")
        expect("tunnel@a.service" in m.say("mkdir /srv/t; keelfs agent add tunnel4 --directory /srv/t/r"), "the agent's units")

        # Like prometheus: two services have one directory, and a third comes later.
        install(m, "mon", {"/etc/mon/mon.yml": "", UNITS + "mon.service": unit("ExecStart=sleep 1d")})
        for name in "alerts", "probes":
            install(m, name, {"/etc/mon/%s.yml" % name: "", "/etc/default/" + name: "",
                              UNITS + name + ".service": unit("ExecStart=sleep 1d")})
        m.put("/etc/systemd/system/user-of-a-key.service", unit("Environment=KEY=/etc/mon/mon.yml", "ExecStart=sleep 1d"))
        m.must("mkdir /etc/user-of-a-key && systemctl daemon-reload && systemctl start mon alerts user-of-a-key")
        expect_equal(paths_in(m.say("keelfs share mon")), ["/etc/mon", "/etc/default/alerts"], "the paths")
        m.say("keelfs share alerts && keelfs share probes")
        expect_equal(units_of(m, "mon"), ["mon.service", "alerts.service", "probes.service"], "the units")

        m.put("/etc/systemd/system/keelfs-share@alerts.service.d/path.conf", "[Service]\nEnvironment=DIRECTORY=/etc/mon\n")
        m.refuses("systemctl daemon-reload; systemctl start keelfs-share@alerts", "failed")
        m.say("systemctl stop keelfs-share@alerts; journalctl -u keelfs-share@alerts | grep 'keelfs-share@mon has /etc/mon'")

        # Like iptables-persistent and kea: the services are in other packages of the source.
        install(m, "rules-base", {UNITS + "filter.service": unit("ExecStart=sleep 1d")}, "Source: rules\n")
        install(m, "rules", {"/etc/rules/v4": ""}, "Depends: rules-base\n")
        expect_equal(paths_in(m.say("keelfs share rules")), ["/etc/rules"], "the paths")
        m.say("keelfs enable election rules && systemctl is-active keelfs-leader@filter filter")
        m.say("keelfs disable election rules && ! systemctl is-active keelfs-leader@filter")
        install(m, "cache", {UNITS + "cache-server.service": unit("ExecStart=sleep 1d") + "Alias=cache.service\n"})
        m.refuses("keelfs enable election cache", "did you mean cache-server.service")
        m.refuses("keelfs enable election x-dhcp-client", "the package x-dhcp-client has no service")
        m.refuses("keelfs enable election tunn", "name one of .*tunnel4")
        m.refuses("systemctl mask probes; keelfs enable election probes", "systemctl unmask probes")
        m.refuses("ln -s /dev/null %sdoas.service; systemctl daemon-reload; keelfs share doas" % UNITS, "its package has masked")
        install(m, "bare", {UNITS + "bare.service": unit("ExecStart=sleep 1d")})
        m.refuses("keelfs share bare", "'keelfs share bare --directory PATH'")


@test(limit=600)
def the_table_and_the_flags_choose_between_reloads_and_restarts(_):
    with cluster(1, share=None) as (m,):
        printed = m.say("keelfs share app")
        expect("restarts the service" in printed and "--restart=false" in printed, printed)
        expect("restarts the service" in m.say("keelfs share app"), "a second run has changed the share")
        expect("reloads the service" in m.say("keelfs share app --check true"), "a check gives no reloads")
        m.say("echo last >/etc/app/conf && keelfs share --stop app && grep last /cluster/etc/app/conf")
        m.say("keelfs share app --check '! grep typo /etc/app/conf'")
        m.refuses("keelfs agent add app --directory /etc/app --install files", "keelfs share --stop app")
        printed = m.say("echo typo >/etc/app/conf && keelfs share --stop app 2>&1")
        expect("the edit of /etc/app/conf was not published" in printed, printed)

        install(m, "postfix", {"/etc/postfix/conf": "0\n", "/etc/postfix/virtual.db": "built here\n",
                               UNITS + "postfix.service": reader("/etc/postfix/conf", "ExecReload=true")})
        printed = m.say("systemctl start postfix && keelfs share postfix --check true && keelfs share --stop postfix 2>&1")
        expect("was not published" not in printed, "a compiled file is no edit: " + printed)

        install(m, "nginx", {"/etc/nginx/conf": "typo\n", UNITS + "nginx.service": reader("/etc/nginx/conf", "ExecReload=true")})
        m.must("systemctl start nginx")
        printed = m.say("keelfs share nginx && keelfs share --stop nginx && rm -r /cluster/etc/nginx")
        expect("lacks the check's program" in printed and "restarts the service" in printed, printed)
        m.put("/usr/sbin/nginx", "#!/bin/sh\n! grep typo /etc/nginx/conf\n")
        m.must("chmod +x /usr/sbin/nginx")
        m.refuses("keelfs share nginx", "typo.*--check ''")
        expect("restarts the service" in m.say("keelfs share nginx --check '' && keelfs share --stop nginx"), "no check")

        # A share without settings stands for one that is older than the row.
        m.say("systemctl enable --now keelfs-share@nginx")
        m.eventually("journalctl -u keelfs-share@nginx | grep 'never passed'")
        expect("reloads the service" in m.say("keelfs share nginx"), "the share has lost its reloads")
        m.say("echo typo2 >/etc/nginx/conf && keelfs share nginx --publish --yes")
        m.say("echo good >/etc/nginx/conf && keelfs share nginx --publish --yes && systemctl restart keelfs-share@nginx")
        m.refuses("echo typo3 >/etc/nginx/conf && keelfs share nginx --publish --yes", "the check has failed")
        m.say("systemctl stop nginx && keelfs share nginx --publish --yes")


@in_the_soak
def a_later_machine_takes_the_paths_that_the_cluster_has(_):
    with cluster(2, share=None) as (n1, n2):
        for m in n1, n2:
            install(m, "cache", {"/etc/default/cache": "", UNITS + "cache.service": reader("/etc/cache.conf")})
        n1.must("echo one >/etc/cache.conf && systemctl start cache && keelfs share cache")
        n2.must("touch /etc/cache.ini")
        printed = n2.say("keelfs share cache --yes && systemctl start cache")
        expect_equal(paths_in(printed), ["/etc/cache.conf", "/etc/default/cache"], "the paths")
        expect("keelfs share cache --directory /etc/cache.ini" in printed, printed)
        n2.must("sed -i s/one/two/ /etc/cache.conf")
        n1.eventually("grep two /run/cache")


@in_the_soak
def a_package_with_only_a_template_is_shared_before_its_first_instance(_):
    with cluster(1, share=None) as (m,):
        install(m, "vpn-tools", {"/etc/vpn/a.conf": "one\n", UNITS + "vpn-quick@.service": reader("/etc/vpn/%i.conf")})
        m.refuses("keelfs enable election vpn-tools", "vpn-quick@INSTANCE")
        m.say("keelfs share vpn-tools && systemctl start vpn-quick@a && echo two >/etc/vpn/a.conf")
        m.eventually("grep two /run/vpn-quick@a")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())

"""Networks with routers and NAT, for the machines of joined.py. Each is made of namespaces that reach nothing else."""

import os
import re
import signal
import subprocess

from harness import joined, rig, tap

# The router translates only what passes through it, so a machine cannot reach its own public address.
NAT = """table ip nat {
    chain in { type nat hook prerouting priority -100; iif wan dnat to ip daddr map { %s }; }
    chain out { type nat hook postrouting priority 100; oif wan snat to ip saddr map { %s }; oif wan masquerade; }
}"""


class Namespace:
    def __init__(self):
        self.holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec cat"], stdin=subprocess.PIPE,
                                       stdout=subprocess.PIPE)
        tap.AT_END.append(self.holder.communicate)
        if not self.holder.stdout.readline():
            raise tap.Skip("no network namespace can be made here")
        self.wrap = ["nsenter", "--net=/proc/%d/ns/net" % self.holder.pid]
        self.sh("ip link set lo up; f=/proc/sys/net/ipv6/conf/default/accept_dad; [ ! -e $f ] || echo 0 >$f")

    def sh(self, script):
        return subprocess.run([*self.wrap, "sh", "-ec", script], check=True, stdout=subprocess.PIPE, text=True).stdout

    def plug(self, switch, interface, *addresses):
        """Connects a new interface to the bridge of `switch`."""
        port = "to%d%s" % (self.holder.pid, interface[-3:])
        self.sh("ip link add %s up type veth peer name %s netns %d" % (interface, port, switch.holder.pid))
        switch.sh("ip link set %s master lan up" % port)
        for address in addresses:
            self.sh("ip address add %s dev %s" % (address, interface))


class Switch(Namespace):
    def __init__(self):
        super().__init__()
        self.sh("ip link add lan up type bridge")


class NatNetwork(Switch):
    """The network 10.0.0.0/24 behind a router. `public` maps machines' private addresses to their public ones; the
    others share the router's own."""

    def __init__(self, internet, own, public):
        super().__init__()
        self.plug(internet, "wan", *(address + "/24" for address in (own, *public.values())))
        self.sh("ip address add 10.0.0.254/24 dev lan; echo 1 >/proc/sys/net/ipv4/ip_forward")
        pairs = list(public.items()) or [("10.0.0.253", "192.0.2.253")]  # nft needs one
        self.sh("nft '%s'" % (NAT % (", ".join("%s : %s" % (b, a) for a, b in pairs),
                                     ", ".join("%s : %s" % pair for pair in pairs))))
        self.sh("nft 'table ip f { chain in { type filter hook input priority 0; drop; }; }'")


class Host(joined.Installation, Namespace):
    """A machine with a network of its own, and so with the default ports."""

    def __init__(self, base, name, switch=None, *addresses):
        rig.need_root("a network namespace")
        rig.need_fuse()
        joined.Installation.__init__(self, base, name)
        Namespace.__init__(self)
        self.port = 2379
        tap.AT_END.insert(0, self.close)
        if switch is not None:
            self.plug(switch, "eth0", *addresses)
        if isinstance(switch, NatNetwork):
            self.sh("ip route add default via 10.0.0.254")

    def close(self):
        if self.process is not None and self.process.poll() is None:
            self.stop(signal.SIGKILL)

    def use_hosts(self, text):
        """Gives the machine an /etc/hosts, or changes it. Its mount is then hidden from the test."""
        if not os.path.exists(self.root + "/hosts"):
            self.wrap += ["unshare", "--mount", "--propagation", "private", "sh", "-c",
                          'mount --bind "$0" /etc/hosts && exec "$@"', self.root + "/hosts"]
        self.write("hosts", "127.0.0.1 localhost\n" + text)

    def set_up(self, *words, status=0, **more):
        output = self.run(*words, "--name", self.name, status=status, **more)
        self.note_command(output)
        return output

    def setting(self, name):
        return re.search(r"^%s='?([^'\n]*)" % name, self.read("etc/keelfs/member.env"), re.M)[1]

    def listeners(self):
        return sorted(line.split()[3] for line in self.sh("ss -Hltn").splitlines())

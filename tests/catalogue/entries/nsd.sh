packages=nsd name=nsd file=/etc/nsd/nsd.conf.d/local.conf typo='zoen:'
is_only_shared=yes
prepare() {
    printf '$TTL 1\n@ SOA ns root 1 1 1 1 1\n@ NS ns\n@ A 10.0.0.1\n' >/etc/nsd/any.zone; mkdir -p /etc/nsd/nsd.conf.d
    printf 'server:\n ip-address: 127.0.0.1\nzone:\n name: "z100.test"\n zonefile: "/etc/nsd/any.zone"\n' >$file
    printf 'remote-control:\n control-enable: yes\n control-interface: /run/nsd/nsd.ctl\n' | tee /usr/share/nsd-probe.conf >/etc/nsd/nsd.conf.d/control.conf
}
# The edit changes the list of zones, which the unit's reload does not read.
edit() { sed -i -E "s/z[0-9]+\.test/z$1.test/" $file; }
probe() { nsd-control -c /usr/share/nsd-probe.conf zonestatus | grep -oP 'z\K1\d\d'; }

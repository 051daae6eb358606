packages=isc-dhcp-server name=isc-dhcp-server directory=/etc/dhcp file=/etc/dhcp/dhcpd.conf
is_only_shared=yes
line='local-port 2@;' typo='defualt-lease-time 600;'
prepare() { # It serves a bridge without ports.
    printf 'local-address 127.0.0.1;\nsubnet 10.7.0.0 netmask 255.255.255.0 { }\n' >$file; echo INTERFACESv4=none0 >/etc/default/isc-dhcp-server
    mkdir /etc/systemd/system/$name.service.d
    printf '[Service]\nExecStartPre=-ip link add none0 up type bridge\nExecStartPre=ip address replace 10.7.0.1/24 dev none0\n' >/etc/systemd/system/$name.service.d/catalogue.conf
}
probe() { ss -Hlun | grep -oP ':2\K1\d\d\b'; }

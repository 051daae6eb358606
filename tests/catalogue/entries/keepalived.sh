packages=keepalived name=keepalived file=/etc/keepalived/keepalived.conf typo='vrrp_instanse W {'
check='keepalived -t'
swallows_typo=yes
prepare() { # Each machine is its own virtual router, so that each holds an address.
    printf '%s\n' 'vrrp_instance V {' 'state MASTER' 'interface eth' '@n1 virtual_router_id 1' '@n2 virtual_router_id 2' \
        '@n3 virtual_router_id 3' 'priority 255' \
        'virtual_ipaddress {' '@n1 10.9.1.100/32' '@n2 10.9.2.100/32' '@n3 10.9.3.100/32' '}' '}' >$file
}
edit() { sed -i -E "s,\.[0-9]+/32,.$1/32," $file; }
probe() { ip -o address show eth | grep -oP '\d+(?=/32)'; }

packages=bind9 name=bind9 unit=named directory=/etc/bind file=/etc/bind/db.example
check='named-checkconf -z'
keep=rndc.key
swallows_typo=yes
line='www A 10.0.0.@' typo='mail A 10.0.0.1.'
prepare() { # an authoritative server, which asks nobody
    sed -i 's/dnssec-validation auto;/dnssec-validation no; recursion no; notify no;/' /etc/bind/named.conf.options
    echo 'zone "example.test" { type primary; file "/etc/bind/db.example"; };' >>/etc/bind/named.conf.local
    printf '%s\n' '$TTL 60' '@ SOA ns admin 1 60 60 600 60' '@ NS ns' 'ns A 10.77.0.1' >$file
}
probe() { ask www.example.test; }

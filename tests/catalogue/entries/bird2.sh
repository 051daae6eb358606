packages=bird2 name=bird2 unit=bird directory=/etc/bird file=/etc/bird/bird.conf
is_only_shared=yes
line='protocol static s@ { ipv4; }' typo='protocl static x { ipv4; }'
prepare() { printf 'router id 10.9.0.9;\nprotocol device { }\n' >$file; }
probe() { birdc show protocols | grep -oP '^s\K1\d\d'; }

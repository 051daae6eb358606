packages=rsync name=rsync file=/etc/rsyncd.conf directory=/etc/rsyncd.conf
is_only_shared=yes swallows_typo=yes
line='port = 2@' typo='[oops'
prepare() { echo 'address = 127.0.0.1' >$file; systemctl enable rsync; }
probe() { ss -Hltn | grep -oP ':2\K1\d\d\b'; }

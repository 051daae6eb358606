packages=iptables-persistent name=iptables-persistent unit=netfilter-persistent directory=/etc/iptables file=/etc/iptables/rules.v4 typo='-A INPTU -j ACCEPT'
is_only_shared=yes
prepare() { printf '*filter\n:C100 - [0:0]\nCOMMIT\n' >$file; : >/etc/iptables/rules.v6; }
edit() { sed -i -E "s/:C[0-9]+/:C$1/" $file; }
probe() { iptables -S | grep -oP ' C\K\d+'; }

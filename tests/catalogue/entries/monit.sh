packages=monit name=monit file=/etc/monit/conf.d/local
is_only_shared=yes
line='set httpd port 2@ use address 127.0.0.1 allow localhost' typo='chek process x'
probe() { ss -Hltn | grep -oP ':2\K1\d\d\b'; }

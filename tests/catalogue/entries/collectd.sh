packages=collectd-core name=collectd file=/etc/collectd/collectd.conf typo='<Plugin df'
is_only_shared=yes
prepare() { printf 'FQDNLookup false\nLoadPlugin unixsock\n<Plugin unixsock>\nSocketFile "/run/c100.sock"\nDeleteSocket true\n</Plugin>\n' >$file; }
edit() { sed -i -E "s/c[0-9]+\.sock/c$1.sock/" $file; }
probe() { ss -Hlx | grep -oP '/run/c\K1\d\d'; }

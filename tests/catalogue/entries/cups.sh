packages=cups-daemon name=cups file=/etc/cups/cupsd.conf
is_only_shared=yes
line='Listen 127.0.0.1:2@' typo='<Locaton /x>'
prepare() { sed -i 's/^Browsing .*/Browsing No/' $file; }
probe() { curl -sm 2 -o /dev/null --unix-socket /run/cups/cups.sock http://localhost/; ss -Hltn | grep -oP ':2\K1\d\d\b'; }

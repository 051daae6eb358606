packages=lighttpd name=lighttpd file=/etc/lighttpd/lighttpd.conf
line='server.tag = "number @"' typo='server.max-fds 512'
probe() { curl -sIm 2 localhost | grep -o 'number [0-9]*'; }

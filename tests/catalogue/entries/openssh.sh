packages=openssh-server name=openssh-server unit=ssh directory=/etc/ssh file=/etc/ssh/sshd_config.d/local.conf
line='VersionAddendum number @' typo='PermitRootLogn no'
probe() { nc -Nw 2 127.0.0.1 22 </dev/null | grep -ao 'number [0-9]*'; }

packages=dovecot-imapd name=dovecot file=/etc/dovecot/local.conf
check='doveconf -n'
swallows_typo=yes
line='login_greeting = number @' typo='login_greting = hello'
probe() { echo 'a LOGOUT' | nc -w 2 127.0.0.1 143 | grep -o 'number [0-9]*'; }

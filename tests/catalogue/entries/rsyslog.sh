packages=rsyslog name=rsyslog directory=/etc/rsyslog.d file=/etc/rsyslog.d/local.conf
check='rsyslogd -N1'
swallows_typo=yes
line='input(type="imudp" address="127.0.0.1" port="2@")' typo='inptu(type="imudp" port="514")'
prepare() { echo 'module(load="imudp")' >$file; }
probe() { ss -Hlun | grep -oP ':2\K1\d\d\b'; }

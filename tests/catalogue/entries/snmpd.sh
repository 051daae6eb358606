packages='snmpd snmp' name=snmpd directory=/etc/snmp file=/etc/snmp/snmpd.conf
line='sysName number-@' typo='sysLocaton cellar'
swallows_typo=yes
probe() { snmpget -v 2c -c public -t 1 -r 0 -Oqv 127.0.0.1 1.3.6.1.2.1.1.5.0; }

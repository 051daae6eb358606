packages=samba name=samba unit=smbd file=/etc/samba/smb.conf
check='testparm -s'
swallows_typo=yes
# Each connection reads the shares anew, so the edit is one that only a reload gives to the main process.
line='log level = 0 printdrivers:@' typo='load printers = ys'
prepare() { echo '[global]' >>$file; }
probe() { smbcontrol -s /dev/null -t 2 smbd debuglevel | grep -o 'printdrivers:[0-9]*'; }

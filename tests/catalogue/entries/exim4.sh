# An init script generates the daemon's file in /var from the directory.
packages=exim4-daemon-light name=exim4 file=/etc/exim4/exim4.conf.localmacros
line='smtp_banner = number @' typo='smtp_acept_max = 9'
probe() { head -n 1 </dev/tcp/127.0.0.1/25 | grep -o 'number [0-9]*'; }

packages=cron name=cron directory=/etc/cron.d file=/etc/cron.d/local typo='* * * * root true'
is_only_shared=yes
prepare() { # cron looks only once a minute, so the probe is a job that runs at each start.
    mkdir /etc/systemd/system/cron.service.d; printf '[Service]\nExecStartPre=rm -f /run/crond.reboot /run/number\n' >/etc/systemd/system/cron.service.d/catalogue.conf
    echo '@reboot root echo 100 >/run/number' >$file
}
edit() { sed -i -E "s/echo [0-9]+/echo $1/" $file; }
probe() { pidof -q cron && cat /run/number; }

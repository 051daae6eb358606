packages=postgresql name=postgresql daemon=postgresql@15-main file=/etc/postgresql/15/main/postgresql.conf
check='setpriv --reuid postgres --regid postgres --init-groups /usr/lib/postgresql/15/bin/postgres -D /etc/postgresql/15/main -C port'
swallows_typo=yes
line='work_mem = @kB' typo='work_mm = 9MB'
probe() { setpriv --reuid postgres --regid postgres --clear-groups /usr/lib/postgresql/15/bin/psql -XAtc 'show work_mem' | tr -dc 0-9; }

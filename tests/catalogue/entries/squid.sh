packages=squid name=squid file=/etc/squid/conf.d/local.conf
line='visible_hostname number-@' typo='http_acess deny all'
prepare() { printf '%s\n' 'shutdown_lifetime 0 seconds' 'pinger_enable off' 'cache_mem 8 MB' >$file; }
# A request that is not one for a proxy gets squid's own error page.
probe() { curl -sim 2 localhost:3128 | grep -om 1 'number-[0-9]*'; }

packages=varnish name=varnish file=/etc/varnish/default.vcl
is_only_shared=yes
line='sub vcl_recv { return (synth(200, "n @")); }' typo='sub vcl_rcv { retrun (pass); }'
prepare() {
    printf 'vcl 4.1;\nbackend default none;\n' >$file; mkdir /etc/systemd/system/varnish.service.d
    printf '[Service]\nExecStart=\nExecStart=/usr/sbin/varnishd -j unix,user=vcache -F -a 127.0.0.1:6081 -T 127.0.0.1:6082 -f /etc/varnish/default.vcl -S /etc/varnish/secret -s malloc,16m -p thread_pool_min=5\n' >/etc/systemd/system/varnish.service.d/catalogue.conf
}
probe() { curl -sim 2 127.0.0.1:6081 | grep -oP '^HTTP.* n \K\d+'; }

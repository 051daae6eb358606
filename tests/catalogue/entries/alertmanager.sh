packages=prometheus-alertmanager name=prometheus-alertmanager directory=/etc/prometheus file=/etc/prometheus/alertmanager.yml
is_only_shared=yes
line='global: {resolve_timeout: @ms}' typo='recievers: []'
prepare() { printf 'route: {receiver: none}\nreceivers: [{name: none}]\n' >$file
    echo 'ARGS="--web.listen-address=127.0.0.1:9093 --cluster.listen-address="' >/etc/default/$name; }
probe() { curl -sm 2 127.0.0.1:9093/api/v2/status | grep -oP 'resolve_timeout: \K\d+'; }

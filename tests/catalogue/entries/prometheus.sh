packages=prometheus name=prometheus file=/etc/prometheus/prometheus.yml typo='scrape_confgs: []'
check='promtool check config /etc/prometheus/prometheus.yml'
swallows_typo=yes
edit() { sed -i -E "s/monitor: '.*'/monitor: 'v-$1'/" $file; }
probe() { curl -sm 2 localhost:9090/api/v1/status/config | grep -o 'monitor: v-[0-9]*'; }

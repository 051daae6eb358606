packages=nftables name=nftables file=/etc/nftables.conf directory=/etc/nftables.conf
is_only_shared=yes
line='table inet t@ { }' typo='tabel inet x { }'
prepare() { systemctl enable nftables; }
probe() { nft list tables | grep -oP ' t\K\d+'; }

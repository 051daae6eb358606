packages=mosquitto name=mosquitto file=/etc/mosquitto/acl
# The edit is to a private list of topics, which a reload reads. The typo is in the main configuration.
line='topic readwrite t/@'
swallows_typo=yes reload_ignores_typo=yes
prepare() {
    printf '%s\n' 'listener 1883' 'allow_anonymous true' "acl_file $file" >/etc/mosquitto/conf.d/local.conf
    install -m 600 -o mosquitto -g mosquitto /dev/null $file
}
spoil() { echo 'allow_anonymus true' >>/etc/mosquitto/conf.d/local.conf; }
mend() { sed -i '$d' /etc/mosquitto/conf.d/local.conf; }
probe() { # one connection publishes to every topic, and gets back the one that is allowed
    { printf '\x10\x0c\0\x04MQTT\x04\x02\0\x3c\0\0\x82\x08\0\x01\0\x03t/#\0'; printf '\x30\x07\0\x05t/%s' {100..140}; sleep .3; printf '\xe0\0'; } |
        nc -Nw 2 127.0.0.1 1883 | grep -aoE 't/[0-9]{3}' | xargs | sed 's/.* .*/199: every topic is allowed/'
}

"""What the tests of examples/reboot need on their machines."""

SETTLE = 5
REQUEST = "touch /run/reboot-required"

# The machines share a kernel, so each boot needs an ID of its own.
BOOT_ID = """[Service]
ExecStartPre=sh -c 'test -e /run/id || { cd /proc/sys/kernel/random; cat uuid >/run/id; mount --bind /run/id boot_id; }'
"""


def turn_is_released(m):
    m.eventually("keelfs get /reboot/turn -w json | jq -en 'input | .kvs == null'")

#cloud-config
# User data for autoscaled machines whose image has keelfs and nginx. Each machine joins the
# cluster, installs the stable release of nginx's configuration, and takes part in deployments.
# Replace the addresses, and TOKEN by the output of:
#   keelfs token create --agent nginx --count 1000 --ephemeral --ttl 90d
write_files:
  - path: /etc/keelfs-token
    permissions: "0600"
    content: TOKEN
  # This runs at every boot, so a machine that was removed while it was stopped joins again.
  - path: /var/lib/cloud/scripts/per-boot/keelfs
    permissions: "0700"
    content: |
      #!/bin/sh
      set -e
      keelfs join --mount-only 10.0.0.1,10.0.0.2,10.0.0.3 --token-file /etc/keelfs-token --timeout 30m
      keelfs agent add nginx --directory /etc/nginx --install files --check 'nginx -t' \
          --reload 'systemctl reload-or-restart nginx' --health 'curl -fsS -o /dev/null localhost'

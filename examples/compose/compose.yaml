# Three members with TLS and authentication; see docs/guides/CONTAINERS.md.
#
#   (umask 077; echo KEELFS_SETUP_SECRET=$(openssl rand -hex 16) >.env)
#   docker compose up -d
#   docker compose exec n1 keelfs status

x-keelfs: &keelfs
  image: ${KEELFS_IMAGE:-localhost/keelfs:0.13.0}
  user: "65534:65534"
  read_only: true
  cap_drop: [ALL]
  environment:
    KEELFS_MEMBERS: n1,n2,n3
    KEELFS_SETUP_SECRET: ${KEELFS_SETUP_SECRET:?put a random secret into .env}

services:
  n1:
    <<: *keelfs
    hostname: n1
    restart: unless-stopped
    volumes: ["n1:/var/lib/keelfs"]
  n2:
    <<: *keelfs
    hostname: n2
    restart: unless-stopped
    volumes: ["n2:/var/lib/keelfs"]
  n3:
    <<: *keelfs
    hostname: n3
    restart: unless-stopped
    volumes: ["n3:/var/lib/keelfs"]

  # Creates the cluster if all three members report an empty volume, and exits.
  create:
    <<: *keelfs
    command: [cluster, create]

volumes:
  n1: {}
  n2: {}
  n3: {}

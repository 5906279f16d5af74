# One node. Load the image as docs/install.md describes, then:
#
#   ./setup.sh && docker compose up --wait
#   export SWITCHYARD_API_KEY=$(cat secrets/root.key)
#   switchyard add thumbnails cat.jpg
#
# Clients connect without TLS, so the ports are published only on loopback.
name: switchyard

services:
  switchyard:
    image: ${SWITCHYARD_IMAGE:-switchyard:latest}
    restart: unless-stopped
    stop_grace_period: 40s
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment:
      SWITCHYARD_ACCESS_ROOT_KEY_FILE: /run/secrets/root.key
      SWITCHYARD_ADMIN_LISTEN: 0.0.0.0:7485
      SWITCHYARD_CONSOLE_LISTEN: 0.0.0.0:7443
    secrets: [root.key]
    volumes: ["data:/data"]
    ports:
      - 127.0.0.1:7480:7480
      - 127.0.0.1:7485:7485 # operator commands, such as backups
      - 127.0.0.1:7443:7443 # the console

secrets:
  root.key: {file: secrets/root.key}

volumes:
  data:

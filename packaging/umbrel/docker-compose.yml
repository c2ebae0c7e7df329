version: "3.7"

services:
  app_proxy:
    environment:
      APP_HOST: debal_agent_1
      APP_PORT: 8088

  agent:
    # No image is published. The store requires a public one, pinned by its digest.
    image: debal:0.3.0
    user: "1000:1000"
    restart: on-failure
    stop_grace_period: 1m
    command: agent --init --wait-for-config
    volumes:
      - ${APP_DATA_DIR}/data:/var/lib/debal
      - ${APP_LIGHTNING_NODE_DATA_DIR}:/lnd:ro
    environment:
      DEBAL_DATA_DIR: "/var/lib/debal"
      DEBAL_LIGHTNING_LNDDIR: "/lnd"
      DEBAL_LIGHTNING_GRPC: "${APP_LIGHTNING_NODE_IP}:${APP_LIGHTNING_NODE_GRPC_PORT}"
      DEBAL_LIGHTNING_NETWORK: "${APP_BITCOIN_NETWORK}"
      DEBAL_WEB_LISTEN: "0.0.0.0:8088"
      DEBAL_WEB_HOSTS: "*"
      DEBAL_WEB_PASSWORD: "${APP_PASSWORD}"
      DEBAL_WEB_ADMIN: "true"

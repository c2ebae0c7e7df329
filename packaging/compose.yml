# One member of a listed group, beside an lnd on this host. Build the image first; see docs/install.md.
# Every host gets the same DEBAL_GROUP_MEMBERS, with its own node's key too:
#
#   export DEBAL_GROUP_MEMBERS=KEY,KEY,KEY@HOST:PORT LND_DIR=~/.lnd LND_UID=$(id -u)
#   docker compose -f packaging/compose.yml up -d
#   docker compose -f packaging/compose.yml exec agent debal group status
#
# These are the settings of `debal ring keep --write`. They trust the listed nodes, and spend without
# approval; read SECURITY.md first.
name: debal

services:
  agent:
    image: debal
    pull_policy: never
    # It must be able to read admin.macaroon, from which the agent bakes its own.
    user: "${LND_UID:?the id of the user that runs lnd}"
    network_mode: host
    restart: on-failure
    stop_grace_period: 1m
    volumes:
      # The identity, the roster and the rebate accounts.
      - data:/var/lib/debal
      - "${LND_DIR:?the directory of lnd}:/lnd:ro"
    environment:
      DEBAL_LIGHTNING_LNDDIR: /lnd
      DEBAL_LIGHTNING_NETWORK: "${LND_NETWORK:-mainnet}"
      DEBAL_GROUP_MEMBERS: "${DEBAL_GROUP_MEMBERS:?the node keys of all members}"
      DEBAL_GROUP_TRUSTED_BAND: "0.5"
      DEBAL_GROUP_PRIVATE_CHANNELS: "true"
      DEBAL_GROUP_SHARE_DEMAND: "true"
      DEBAL_REBALANCING_GOAL: balance
      DEBAL_REBALANCING_MODE: act

volumes:
  data:

# The shop on one host. Put POSTGRES_PASSWORD into the file .env beside this one.
x-process: &process
  build: .
  restart: always
  # Twice the time that muon gives running calls at a stop.
  stop_grace_period: 20s
  # The containers share the folder of the registry, and the key with which the muon command reads their logs.
  volumes: [state:/state]

x-service: &service
  <<: *process
  depends_on: { postgres: { condition: service_healthy } }
  environment:
    MUON_REGISTRY_ADDRESS: /state/nodes
    MUON_KV: postgres://shop:${POSTGRES_PASSWORD:?}@postgres:5432/shop
    MUON_BROKER: postgres://shop:${POSTGRES_PASSWORD:?}@postgres:5432/shop
    # Only the other containers reach this port, so it needs no TLS. Never publish it.
    MUON_SERVER_ADDRESS: 0.0.0.0:8080
    MUON_INSECURE: "true"

services:
  catalog:
    <<: *service
    command: [catalog.ts]
  orders:
    <<: *service
    command: [orders.ts]
  gateway:
    <<: *process
    command: [gateway.ts]
    # For a proxy on this host that terminates TLS.
    ports: ["127.0.0.1:8080:8080"]
    environment:
      MUON_REGISTRY_ADDRESS: /state/nodes
      MUON_API_ADDRESS: 0.0.0.0:8080
      MUON_INSECURE: "true"
      MUON_API_HOST: shop.example
      MUON_API_EXPECT: catalog,orders
      MUON_API_TRUSTED_PROXIES: "1"
      # The guards of the methods decide who may call.
      MUON_API_AUTH: none
  postgres:
    image: postgres:19
    restart: always
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?}
    volumes: [data:/var/lib/postgresql]
    healthcheck: { test: [CMD, pg_isready, -h, 127.0.0.1, -U, shop], interval: 2s, retries: 60 }

volumes:
  state:
  data:

# A single-node cluster on localhost:2379: docker compose -f packaging/container/compose.yaml up
services:
  etcd:
    image: quorate:0.5.0
    restart: on-failure
    environment:
      ETCD_NAME: m1
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd:2379
    ports:
      - 127.0.0.1:2379:2379
    volumes:
      - data:/var/lib/etcd
    read_only: true
    cap_drop: [ALL]
volumes:
  data:

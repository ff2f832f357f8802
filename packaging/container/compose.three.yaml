# A three-member cluster on localhost ports 12379, 22379 and 32379:
# docker compose -f packaging/container/compose.three.yaml up
x-member: &member
  image: quorate:0.5.0
  restart: on-failure
  read_only: true
  cap_drop: [ALL]
x-cluster: &cluster
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_INITIAL_CLUSTER: m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380
  ETCD_INITIAL_CLUSTER_TOKEN: compose
services:
  m1:
    <<: *member
    environment:
      <<: *cluster
      ETCD_NAME: m1
      ETCD_ADVERTISE_CLIENT_URLS: http://m1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m1:2380
    ports: ["127.0.0.1:12379:2379"]
    volumes: ["m1:/var/lib/etcd"]
  m2:
    <<: *member
    environment:
      <<: *cluster
      ETCD_NAME: m2
      ETCD_ADVERTISE_CLIENT_URLS: http://m2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m2:2380
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["m2:/var/lib/etcd"]
  m3:
    <<: *member
    environment:
      <<: *cluster
      ETCD_NAME: m3
      ETCD_ADVERTISE_CLIENT_URLS: http://m3:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m3:2380
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["m3:/var/lib/etcd"]
volumes:
  m1:
  m2:
  m3:

# A place to run the tools next to plain.yaml.
apiVersion: v1
kind: Pod
metadata: {name: inside}
spec:
  containers:
    - name: tools
      image: localhost/quorate-tools:test
      # Waits for input, because the image has no sleep.
      command: [quorate, ctl, put, never]
      stdin: true
      env:
        - {name: ETCDCTL_ENDPOINTS, value: "https://etcd-0.etcd.plain.svc.cluster.local:2379"}
        - {name: ETCDCTL_CACERT, value: /tls/ca.crt}
        - {name: ETCDCTL_CERT, value: /tls/tls.crt}
        - {name: ETCDCTL_KEY, value: /tls/tls.key}
      volumeMounts: [{name: tls, mountPath: /tls}]
  volumes: [{name: tls, secret: {secretName: etcd-client}}]

apiVersion: v2
name: quorate
description: An etcd or Quorate cluster whose members look after themselves
version: 0.5.0
appVersion: 0.5.0
# Sidecar containers are enabled by default from 1.29.
kubeVersion: ">=1.29.0-0"
keywords: [etcd]

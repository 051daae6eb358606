apiVersion: v2
name: keelfs
description: A replicated keystore with etcd's API, which pods mount as a volume
type: application
version: 0.13.0
appVersion: 0.13.0
kubeVersion: ">=1.25.0-0"

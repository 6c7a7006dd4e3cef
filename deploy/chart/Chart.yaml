apiVersion: v2
name: zooid
description: An ensemble of Zooid, a drop-in replacement for Apache ZooKeeper
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.30.0-0"
keywords: [zookeeper]

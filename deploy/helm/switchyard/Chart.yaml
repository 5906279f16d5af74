apiVersion: v2
name: switchyard
description: A durable task queue
type: application
version: 0.6.0
appVersion: latest
kubeVersion: ">=1.27.0-0"

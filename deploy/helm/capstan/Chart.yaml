apiVersion: v2
name: capstan
description: Shared POSIX volumes from Capstan, with or without its servers
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.29.0-0"

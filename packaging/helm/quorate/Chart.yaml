apiVersion: v2
name: quorate
description: A replicated key-value store with the Redis protocol that loses no acknowledged write
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.30.0-0"
keywords: [redis, valkey, raft, database]

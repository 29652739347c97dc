"""Tests the Helm chart and the manifests on a Kubernetes node with real pods."""

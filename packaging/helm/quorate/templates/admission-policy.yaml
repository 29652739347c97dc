{{- include "quorate.prepare" $ }}
{{- /* What checks.yaml refuses under Helm, Kubernetes itself refuses with this policy. */}}
{{- if .Values.admissionPolicy }}
{{- $name := printf "%s.%s.quorate" .name .Release.Namespace }}
{{- $metadata := omit (include "quorate.metadata" (list $ $name) | fromYaml) "namespace" | toJson }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{ $metadata }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    objectSelector:
      matchLabels:
        {{- include "quorate.labels" $ | nindent 8 }}
    resourceRules:
      - {apiGroups: [apps], apiVersions: [v1], resources: [statefulsets], operations: [UPDATE]}
  variables:
    - {name: ready, expression: "oldObject.status.?readyReplicas.orValue(0)"}
    # Such an update has replaced only the last pod, and the next one begins with that.
    - name: isStuck
      expression: oldObject.status.?updatedReplicas.orValue(0) == 1
  validations:
    {{- if .offline }}
    # A removed node is not ready. Without this rule, the Job that removes them would race with the end of their pods.
    - expression: >-
        object.spec.replicas == 0 || 2 * object.spec.replicas > oldObject.spec.replicas ||
        variables.ready <= object.spec.replicas || 'quorate/unchecked' in object.metadata.annotations
      message: the remaining pods are no majority yet. Apply again when the Job has removed the other members
    {{- end }}
    - expression: >-
        object.spec.template == oldObject.spec.template || variables.isStuck || oldObject.spec.replicas == 1 ||
        {{- if not .offline }}
        {{- /* checks.yaml has seen the pods before a hook removed members, which are no longer ready. */}}
        object.spec.replicas < oldObject.spec.replicas ||
        {{- end }}
        variables.ready != oldObject.spec.replicas / 2 + 1 || 'quorate/unchecked' in object.metadata.annotations
      message: a pod is not ready, so a restart would cost the majority. Wait for it, or set skipUpgradeChecks=true
    - expression: >-
        !('quorate/scheme' in oldObject.metadata.annotations) ||
        object.metadata.annotations[?'quorate/scheme'] == oldObject.metadata.annotations[?'quorate/scheme']
      message: nodes with and without TLS cannot reach each other. First delete the StatefulSets, which keeps the volumes
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{ $metadata }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}

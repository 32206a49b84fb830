# A range for all, and one for a namespace.
apiVersion: v1
kind: ConfigMap
metadata: {name: kubevip, namespace: kube-system}
data:
  range-global: 192.0.2.70-192.0.2.79
  range-preview: 192.0.2.90-192.0.2.92,2001:db8::90-2001:db8::92
  interface-preview: eno2

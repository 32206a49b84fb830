# Subnets, of which the global one hides a range.
apiVersion: v1
kind: ConfigMap
metadata: {name: kubevip, namespace: kube-system}
data:
  cidr-global: 192.0.2.203/29
  range-preview: 192.0.2.90-192.0.2.92
  skip-end-ips-in-cidr: "true"
  allow-share-global: "true"

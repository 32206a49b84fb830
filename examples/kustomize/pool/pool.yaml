# Replace the addresses with free ones in the network of your nodes.
apiVersion: kubecarp.io/v1alpha1
kind: CarpPool
metadata:
  name: lan
spec:
  addresses: [192.0.2.200-192.0.2.239]

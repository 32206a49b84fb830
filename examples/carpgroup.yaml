# An address that survives the death of its node. Change it to a free one in the network of your nodes, and:
#   kubectl apply -f carpgroup.yaml && kubectl get carp -w
apiVersion: kubecarp.io/v1alpha1
kind: CarpGroup
metadata:
  name: intranet
spec:
  addresses: [10.77.0.100]

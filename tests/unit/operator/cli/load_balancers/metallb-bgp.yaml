# One pool for a router, and one for the local network.
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: routed}
spec:
  addresses: [198.51.100.0/24]
---
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: local}
spec:
  addresses: [192.0.2.64/27]
---
apiVersion: metallb.io/v1beta2
kind: BGPPeer
metadata: {name: router}
spec: {myASN: 64601, peerASN: 64600, peerAddress: 192.0.2.1}
---
apiVersion: metallb.io/v1beta1
kind: BGPAdvertisement
metadata: {name: routed}
spec:
  ipAddressPools: [routed]
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: local}
spec:
  ipAddressPools: [local]
  interfaces: [eno1, eno2]

# Replace the hosts and the values. Relative paths start at the folder of the playbook.
kubecarp:
  hosts:
    lb-1:
    lb-2:
  vars:
    kubecarp_package: ../../dist/kubecarp_0.12.0_all.deb
    kubecarp_key_file: kubecarp.key
    kubecarp_address: 192.0.2.10
    kubecarp_vhid: 200

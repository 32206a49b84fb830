# Installs, configures and upgrades kubecarp on Linux hosts:
#   ansible-playbook -i inventory.yaml playbook.yaml
# docs/how-to/deploy-with-tools.md explains how to create the key first.

- name: Check the hosts and find the masters
  hosts: kubecarp
  become: true
  # If a host is unreachable, it cannot take over while another one restarts.
  any_errors_fatal: true
  gather_subset: ["!all", "!min", pkg_mgr]
  tasks:
    - name: Look for an installed key
      ansible.builtin.stat:
        path: /etc/kubecarp/key
        get_checksum: false
      register: installed_key

    - name: Compare the installed key with yours
      ansible.builtin.copy:
        src: "{{ kubecarp_key_file }}"
        dest: /etc/kubecarp/key
      when: installed_key.stat.exists
      check_mode: true
      diff: false
      no_log: true
      register: key_comparison

    - name: Refuse to replace a key
      ansible.builtin.assert:
        that: key_comparison is not changed
        quiet: true
        fail_msg: >-
          /etc/kubecarp/key differs from {{ kubecarp_key_file }}. Hosts with different keys would
          both become master. Copy the key of this host to that file.

    - name: Read the status
      ansible.builtin.command: carp-sidecar status --output json
      register: status
      check_mode: false
      changed_when: false
      # The command fails before the first installation.
      failed_when: false

    - name: Sort the hosts into masters and backups
      ansible.builtin.group_by:
        key: kubecarp_{{ 'masters' if 'MASTER' in states else 'backups' }}
      vars:
        document: "{{ status.stdout | from_json if status.rc == 0 else {'groups': []} }}"
        states: "{{ document.groups | map(attribute='state') | list }}"
      changed_when: false

# The masters come last, so that each address moves only once. In the first run there is no master
# yet, and Ansible warns about the empty group.
- name: Install or upgrade one host at a time
  hosts: kubecarp_backups:kubecarp_masters
  serial: 1
  become: true
  any_errors_fatal: true
  gather_facts: false
  vars:
    package_copy: /var/cache/kubecarp/{{ kubecarp_package | basename }}
  tasks:
    - name: Create the folders
      ansible.builtin.file:
        path: "{{ item }}"
        state: directory
        mode: "0755"
      loop: [/etc/kubecarp, /var/cache/kubecarp]

    - name: Copy the key
      ansible.builtin.copy:
        src: "{{ kubecarp_key_file }}"
        dest: /etc/kubecarp/key
        owner: root
        group: root
        mode: "0600"
      diff: false
      no_log: true

    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ kubecarp_package }}"
        dest: "{{ package_copy }}"
        mode: "0644"

    # apt fetches the package's dependencies, such as python3-cryptography, from your distribution.
    - name: Update the package lists
      ansible.builtin.command: apt-get update
      when: ansible_facts.pkg_mgr == "apt"
      changed_when: false

    # An upgrade restarts the service, which hands its addresses over first.
    # The module ansible.builtin.apt would first have to install python3-apt.
    - name: Install the Debian package
      ansible.builtin.command:
        argv: [apt-get, install, --yes, "{{ package_copy }}"]
      environment:
        DEBIAN_FRONTEND: noninteractive
        LC_ALL: C
      when: ansible_facts.pkg_mgr == "apt"
      register: installation
      changed_when: "'Setting up kubecarp' in installation.stdout"

    - name: Install the RPM
      ansible.builtin.dnf:
        name: "{{ package_copy }}"
        disable_gpg_check: true  # The RPM is not signed.
      when: ansible_facts.pkg_mgr != "apt"

    - name: Write the configuration
      ansible.builtin.template:
        src: sidecar.toml.j2
        dest: /etc/kubecarp/sidecar.toml
        mode: "0644"
        validate: carp-sidecar check %s
      register: configuration

    - name: Start the service, or reload it
      ansible.builtin.systemd:
        name: carp-sidecar
        enabled: true
        state: "{{ 'reloaded' if configuration is changed else 'started' }}"

    - name: Wait until this host can serve all its groups
      ansible.builtin.command: carp-sidecar status --output json
      register: status
      changed_when: false
      retries: 60
      delay: 1
      until:
        - status.rc == 0
        - (status.stdout | from_json).groups | rejectattr('master') | list == []
        - (status.stdout | from_json).groups | rejectattr('fitness', 'eq', 'able') | list == []

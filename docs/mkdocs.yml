# The documentation as a website: `make site`. The paths are relative to this file.
site_name: kubecarp
site_description: Virtual IP addresses that survive the failure of their host
docs_dir: ../build/pages
site_dir: ../build/site
theme: {name: mkdocs, user_color_mode_toggle: true, highlightjs: false}
markdown_extensions: [tables, fenced_code, toc]
validation: {links: {not_found: warn, anchors: warn, absolute_links: warn, unrecognized_links: warn}}
nav:
  - Home: README.md
  - Use:
      - Install: docs/install.md
      - Distributions: docs/distributions.md
      - Services: docs/services.md
      - Connections that survive: docs/detour.md
      - Clients that only listen: docs/silent-clients.md
      - Behind an ingress controller: docs/ingress.md
      - Every node serves: docs/spread.md
      - Groups in Kubernetes: docs/kubernetes.md
      - Control plane: docs/control-plane.md
      - Two gateways: examples/gateway/README.md
  - Choose and move:
      - How it works: docs/how-it-works.md
      - Comparison: docs/comparison.md
      - Measurements: docs/measurements.md
      - From MetalLB or kube-vip: docs/migrate-services.md
      - From keepalived: docs/migrate-from-keepalived.md
      - From a BSD, a firewall or ucarp: docs/import-bsd.md
  - Operate:
      - Troubleshooting: docs/troubleshooting.md
      - Commands: docs/commands.md
      - Monitoring: docs/monitoring.md
      - Security: docs/security.md
      - Changes: CHANGELOG.md
  - Networks:
      - Hypervisors, switches, clouds: docs/networks.md
      - kube-proxy, CNI, firewalls: docs/kubernetes-networking.md
      - OPNsense, BSD, ucarp: docs/interop.md
  - Reference:
      - CarpGroup and CarpPool: docs/api-reference.md
      - Configuration of hosts: docs/configuration.md
      - Helm values: charts/kubecarp/README.md
      - Control socket: docs/control-socket.md
      - Protocol: docs/protocol.md
  - Contribute: CONTRIBUTING.md

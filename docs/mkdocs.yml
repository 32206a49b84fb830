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
      - Install: docs/how-to/install.md
      - Distributions: docs/how-to/distributions.md
      - Services: docs/how-to/services.md
      - Connections that survive: docs/explanation/detour.md
      - Clients that only listen: docs/explanation/silent-clients.md
      - Behind an ingress controller: docs/how-to/ingress.md
      - Every node serves: docs/how-to/spread.md
      - Groups in Kubernetes: docs/how-to/groups.md
      - Control plane: docs/tutorials/control-plane.md
      - Two gateways: examples/gateway/README.md
  - Choose and move:
      - How it works: docs/explanation/how-it-works.md
      - Comparison: docs/explanation/comparison.md
      - Measurements: docs/explanation/measurements.md
      - From MetalLB or kube-vip: docs/how-to/migrate-services.md
      - From keepalived: docs/how-to/migrate-from-keepalived.md
      - From a BSD, a firewall or ucarp: docs/how-to/import-bsd.md
  - Operate:
      - Troubleshooting: docs/how-to/troubleshooting.md
      - Commands: docs/reference/commands.md
      - Monitoring: docs/how-to/monitoring.md
      - Security: docs/explanation/security.md
      - Changes: CHANGELOG.md
  - Networks:
      - Hypervisors, switches, clouds: docs/how-to/networks.md
      - kube-proxy, CNI, firewalls: docs/how-to/kubernetes-networking.md
      - OPNsense, BSD, ucarp: docs/how-to/interop.md
  - Reference:
      - CarpGroup and CarpPool: docs/reference/api.md
      - Configuration of hosts: docs/reference/configuration.md
      - Helm values: charts/kubecarp/README.md
      - Control socket: docs/reference/control-socket.md
      - Protocol: docs/reference/protocol.md
  - Contribute: CONTRIBUTING.md

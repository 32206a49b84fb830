# Alerts for hosts without Kubernetes. docs/how-to/monitoring.md has the scrape configuration.
groups:
  - name: kubecarp
    rules:
      - alert: NoMaster  # the addresses of a group do not respond
        expr: sum by (group) (carp_state{state=~"MASTER|HANDOVER"}) == 0
        for: 10s
      - alert: SidecarDown  # if no sidecar of a group runs, NoMaster has no value
        expr: up{job="kubecarp"} == 0
        for: 2m
      - alert: SeveralMasters  # two hosts answer for the same address
        expr: sum by (group) (carp_state{state="MASTER"}) > 1
        for: 10s
      - alert: MasterWithoutAddress
        expr: carp_address_held == 0 and on (instance, group) carp_state{state="MASTER"} == 1
        for: 5s
      - alert: AddressConflict  # a host that is not a member answers for an address
        expr: |
          increase(carp_address_conflicts_total[10m]) > 0
            or (carp_address_conflicts_total > 0 unless carp_address_conflicts_total offset 10m)
      - alert: WrongKey  # a member has another key, or an attacker forges adverts
        expr: rate(carp_packets_rejected_total{reason="bad-digest"}[5m]) > 0
      - alert: Flapping  # the address moves back and forth
        expr: sum by (instance, group) (increase(carp_transitions_total[10m])) > 6
      - alert: HostTooSlow  # a master sent its adverts too late
        expr: rate(carp_transitions_total{reason="stalled"}[10m]) > 0
      - alert: ConfigurationProblem  # some of the newest configuration does not run
        expr: carp_config_problems > 0

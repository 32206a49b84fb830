# Alerts for hosts without Kubernetes. docs/how-to/monitoring.md has the scrape configuration.
# Its label "pair" keeps apart the groups that have the same name on different hosts.
groups:
  - name: kubecarp
    rules:
      - alert: NoMaster  # the addresses of a group do not respond
        expr: max by (pair, group) (carp_masters_seen) == 0  # this counts a BSD or a firewall too
        for: 10s
      - alert: SidecarDown  # if no sidecar of a group runs, NoMaster has no value
        expr: up{job="kubecarp"} == 0
        for: 2m
      - alert: SeveralMasters  # two hosts answer for the same address
        # The second line is for a BSD or a firewall that stays master beside one of these hosts.
        expr: |
          sum by (pair, group) (carp_state{state="MASTER"}) > 1
            or max by (pair, group) (min_over_time(carp_masters_seen[1m])) > 1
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
      - alert: HealthCheckFailing  # the service is down on one host, so a failover may find no backup
        # The check of a role fails on each standby.
        expr: carp_health_check_passing == 0 unless carp_health_check_standby == 1
        for: 5m
      - alert: HealthCheckFailingEverywhere  # no host passes all its checks, so clients may get no answer
        expr: |
          count by (pair, group) (min by (pair, instance, group) (carp_health_check_passing) == 0)
            == count by (pair, group) (carp_masters_seen)
        for: 1m
      - alert: NoAnswerAtVirtualIp  # the master looks healthy, but its server does not answer a backup at the virtual IP
        expr: carp_virtual_ip_check_passing == 0
        for: 1m
      - alert: BackupNotReady  # no backup would take over, or one cannot serve or has other addresses
        expr: carp_backup_fault == 1
        for: 5m
      - alert: SyncGroupApart  # the addresses of a router are on different hosts, so clients may not be forwarded
        expr: carp_sync_group_apart == 1
      - alert: HookFailed  # the last call of a hook has failed, so a service may not have started or stopped
        expr: carp_hook_failed == 1
        for: 1m
      - alert: ClientListMissing  # no backup has the list, so waiting clients would hang after a failover
        # The second line leaves out a group whose master is a BSD or a firewall, which keeps no list.
        expr: |
          max by (pair, group) (carp_client_list_failing) == 1
            and on (pair, group) carp_state{state="MASTER"} == 1
            unless on (pair, group) carp_client_list_state{state="Shared"} == 1
        for: 5m

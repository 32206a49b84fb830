"""Maps the import paths of earlier releases to the current ones.

Add a row when you move or rename a module or name that a release has exported. If the replacement
takes other arguments, write an adapter in the ``compat`` module of its own program, and point the
row there. The targets are strings, so this package imports none of them until they are used.
"""

__all__ = ["MOVED_MODULES", "MOVED_NAMES"]

MOVED_MODULES = {
    "carp_agent.backoff": "carp_common.backoff",
    "carp_agent.collection": "carp_agent.resource_cache",
    "carp_agent.inbox": "carp_common.inbox",
    "carp_agent.key_program": "carp_agent.key_pair",
    "carp_agent.logs": "carp_common.logs",
    "carp_agent.times": "carp_common.times",
    "carp_detour.kernel.call_rules": "carp_detour.kernel.probe_rules",
    "carp_detour.kernel.older_count": "carp_detour.kernel.draining_counter",
    "carp_detour.older": "carp_detour.drainer",
    "carp_detour.plan.calls": "carp_detour.plan.probe_tracker",
    "carp_detour.plan.verdicts": "carp_detour.plan.snapshot",
    "carp_detour.plan.view": "carp_common.detour_view",
    "carp_operator.cli.combinations": "carp_operator.cli.cni_checks",
    "carp_operator.plan.memory": "carp_operator.plan.planner_cache",
    "carp_operator.plan.service_register": "carp_operator.plan.service_allocator",
    "carp_operator.plan.service_remarks": "carp_operator.plan.service_warnings",
    "carp_operator.plan.service_trial": "carp_operator.plan.service_feasibility",
    "carp_operator.plan.silences": "carp_operator.plan.silent_hosts",
    "carp_operator.plan.spread_wishes": "carp_operator.plan.spread_requests",
    "carp_protocol.output": "carp_common.output",
    "carp_protocol.sealed_keys": "carp_common.sealed_keys",
    "carp_protocol.timeline": "carp_common.timeline",
    "carp_protocol.timeline_page": "carp_common.timeline_page",
    "carp_protocol.user_files": "carp_common.user_files",
    "carp_sidecar.breaker": "carp_sidecar.group.breaker",
    "carp_sidecar.calico": "carp_sidecar.host.calico",
    "carp_sidecar.carriers": "carp_sidecar.group.carriers",
    "carp_sidecar.concerns": "carp_sidecar.daemon.group_index",
    "carp_sidecar.config_file": "carp_sidecar.daemon.config_file",
    "carp_sidecar.console.connection": "carp_common.control_connection",
    "carp_sidecar.console.webserver": "carp_common.webserver",
    "carp_sidecar.daemon.concerns": "carp_sidecar.daemon.group_index",
    "carp_sidecar.demo.picture": "carp_sidecar.demo.frame",
    "carp_sidecar.device": "carp_sidecar.group.device",
    "carp_sidecar.event_text": "carp_sidecar.runtime.event_text",
    "carp_sidecar.fence": "carp_sidecar.host.fence",
    "carp_sidecar.group.objections": "carp_sidecar.group.own_address_guard",
    "carp_sidecar.group.wanted": "carp_sidecar.group.desired",
    "carp_sidecar.group.wire": "carp_sidecar.group.sender",
    "carp_sidecar.guardian_link": "carp_sidecar.guardian.link",
    "carp_sidecar.health": "carp_sidecar.group.health",
    "carp_sidecar.hooks": "carp_sidecar.group.hooks",
    "carp_sidecar.host_changes": "carp_sidecar.daemon.host_changes",
    "carp_sidecar.host_services": "carp_sidecar.host.host_services",
    "carp_sidecar.interface": "carp_sidecar.host.interface",
    "carp_sidecar.keepalived.toml": "carp_sidecar.importer.toml",
    "carp_sidecar.kernel.conntrack": "carp_common.kernel.conntrack",
    "carp_sidecar.kernel.netfilter": "carp_common.kernel.netfilter",
    "carp_sidecar.kernel.nft_encoding": "carp_common.kernel.nft_encoding",
    "carp_sidecar.kernel.survey": "carp_sidecar.kernel.interface_scanner",
    "carp_sidecar.listeners": "carp_sidecar.daemon.listeners",
    "carp_sidecar.logs": "carp_sidecar.runtime.logs",
    "carp_sidecar.mac_choice": "carp_sidecar.group.mac_choice",
    "carp_sidecar.measurements": "carp_sidecar.runtime.measurements",
    "carp_sidecar.old_names": "carp_sidecar.runtime.old_names",
    "carp_sidecar.packets.frames": "carp_common.frames",
    "carp_sidecar.packets.names": "carp_sidecar.packets.resolver",
    "carp_sidecar.permissions": "carp_sidecar.runtime.permissions",
    "carp_sidecar.process": "carp_sidecar.daemon.process",
    "carp_sidecar.route_keeper": "carp_sidecar.group.route_keeper",
    "carp_sidecar.route_record": "carp_sidecar.host.route_record",
    "carp_sidecar.state_file": "carp_sidecar.host.state_file",
    "carp_sidecar.statistics": "carp_sidecar.group.statistics",
    "carp_sidecar.status": "carp_sidecar.daemon.status",
    "carp_sidecar.subprocesses": "carp_sidecar.runtime.subprocesses",
    "carp_sidecar.sync_groups": "carp_sidecar.daemon.sync_groups",
    "carp_sidecar.timers": "carp_sidecar.runtime.timers",
    "carp_sidecar.vhid_users": "carp_sidecar.host.vhid_users",
}
"""Maps each module that no longer has a file to the module that replaces it."""

MOVED_NAMES = {
    "carp_agent.carpnode": {
        "Event": "carp_agent.carpnode:WatchEvent",
    },
    "carp_agent.collection": {
        "Collection": "carp_agent.resource_cache:ResourceCache",
    },
    "carp_agent.endpoints": {
        "page": "carp_agent.endpoints:handle_request",
    },
    "carp_agent.errors": {
        "BadAnswer": "carp_agent.errors:BadResponse",
        "TooLong": "carp_agent.errors:ResponseTooLarge",
    },
    "carp_agent.handovers": {
        "Request": "carp_agent.handovers:HandoverRequest",
    },
    "carp_agent.kubeapi": {
        "APPLY_TIMEOUT_S": "carp_agent.kubeapi:REQUEST_TIMEOUT_S",
        "Contact": "carp_agent.kubeapi:ApiHealth",
    },
    "carp_agent.logs": {
        "Log": "carp_agent.compat:Log",
        "Logs": "carp_common.logs:BackgroundLogHandler",
    },
    "carp_agent.report": {
        "unreadable": "carp_agent.report:unreadable_status",
    },
    "carp_agent.rollout": {
        "Attempt": "carp_agent.rollout:RetryTimer",
    },
    "carp_agent.sidecar": {
        "Control": "carp_agent.sidecar:ControlConnection",
        "Follower": "carp_agent.sidecar:StatusFollower",
    },
    "carp_agent.view_file": {
        "ViewNews": "carp_agent.view_file:ViewStatus",
    },
    "carp_common.detour_view": {
        "Obstacle": "carp_common.detour_view:SkipReason",
        "size_of": "carp_common.detour_view:address_length",
    },
    "carp_common.kernel.conntrack": {
        "forget": "carp_common.kernel.conntrack:delete_connections",
    },
    "carp_common.kernel.socket_buffers": {
        "widen": "carp_common.kernel.socket_buffers:enlarge_buffers",
    },
    "carp_common.logs": {
        "Logs": "carp_common.logs:BackgroundLogHandler",
    },
    "carp_common.output": {
        "shell_word": "carp_common.output:shell_quote",
    },
    "carp_common.timeline": {
        "Moment": "carp_common.timeline:TimelineEvent",
    },
    "carp_common.webserver": {
        "Page": "carp_common.webserver:HttpResponse",
    },
    "carp_compat.adapters": {
        "complete_kubectl": "carp_operator.cli.compat:complete_kubectl",
        "demotion_of_weight": "carp_sidecar.keepalived.compat:demotion_of_weight",
    },
    "carp_compat.agent_log": {
        "Log": "carp_agent.compat:Log",
    },
    "carp_detour.kernel.call_rules": {
        "answer_calls": "carp_detour.kernel.probe_rules:answer_probes",
        "is_heard": "carp_detour.kernel.probe_rules:has_answered_recently",
        "make_calls": "carp_detour.kernel.probe_rules:send_probes",
        "rehearsal": "carp_detour.kernel.probe_rules:firewall_test_segment",
    },
    "carp_detour.kernel.ip_rules": {
        "forget": "carp_detour.kernel.ip_rules:delete_from_set",
        "remember": "carp_detour.kernel.ip_rules:add_to_set",
    },
    "carp_detour.kernel.older_count": {
        "OlderCount": "carp_detour.kernel.draining_counter:DrainingCounter",
    },
    "carp_detour.kernel.probes": {
        "Neighbors": "carp_detour.kernel.probes:NeighborProbes",
    },
    "carp_detour.kernel.proxy": {
        "find_obstacle": "carp_detour.kernel.proxy:unsupported_reason",
    },
    "carp_detour.kernel.slot_rules": {
        "begin": "carp_detour.kernel.slot_rules:create_table",
        "lead": "carp_detour.kernel.slot_rules:set_frontends",
    },
    "carp_detour.kernel.waiting_rules": {
        "doom": "carp_detour.kernel.waiting_rules:mark_for_reset",
    },
    "carp_detour.loop": {
        "Loop": "carp_detour.adapters:Loop",
    },
    "carp_detour.older": {
        "PassingBack": "carp_detour.drainer:Drainer",
    },
    "carp_detour.plan.calls": {
        "ANSWER": "carp_detour.plan.probe_tracker:PROBE_ACK",
        "Call": "carp_detour.plan.probe_tracker:Probe",
        "Calls": "carp_detour.plan.probe_tracker:ProbeTracker",
        "RING": "carp_detour.plan.probe_tracker:RING_PROBE",
        "TRIAL": "carp_detour.plan.probe_tracker:PATH_PROBE",
    },
    "carp_detour.plan.hosts": {
        "Findings": "carp_detour.adapters:Findings",
        "HostState": "carp_detour.plan.snapshot:HostState",
        "Hosts": "carp_detour.adapters:Hosts",
        "Questions": "carp_detour.plan.hosts:DueProbes",
    },
    "carp_detour.plan.ring": {
        "MOST_HOPS": "carp_detour.plan.slots:MAX_HOPS",
        "cut_off": "carp_detour.plan.ring:addresses_with_lost_connections",
    },
    "carp_detour.plan.slots": {
        "LeftOut": "carp_detour.plan.slots:ExclusionReason",
        "MOST_HOPS": "carp_detour.plan.slots:MAX_HOPS",
        "Offer": "carp_detour.plan.slots:SpreadCandidates",
        "SLOTS": "carp_common.detour_view:SLOTS",
        "Share": "carp_detour.plan.slots:SlotAssignment",
        "offers_of": "carp_detour.plan.slots:spread_candidates",
        "share_out": "carp_detour.plan.slots:assign_slots",
    },
    "carp_detour.plan.verdicts": {
        "Answers": "carp_detour.plan.snapshot:ProbeResults",
        "Silences": "carp_detour.adapters:Silences",
        "Trials": "carp_detour.plan.snapshot:PathResults",
        "Verdicts": "carp_detour.adapters:Verdicts",
    },
    "carp_detour.plan.view": {
        "Obstacle": "carp_common.detour_view:SkipReason",
        "size_of": "carp_common.detour_view:address_length",
    },
    "carp_detour.prober": {
        "Prober": "carp_detour.adapters:Prober",
    },
    "carp_operator.api.conditions": {
        "writable": "carp_operator.api.conditions:storable_text",
    },
    "carp_operator.api.group": {
        "HANDOVER_LIFE_S": "carp_operator.api.group:HANDOVER_TTL_S",
        "MadeFor": "carp_operator.api.group:ServiceGroupInfo",
        "read_unreadable": "carp_operator.api.group:unreadable_group",
    },
    "carp_operator.api.old_spellings": {
        "entry_of_today": "carp_operator.api.old_spellings:upgrade_entry",
        "spec_of_today": "carp_operator.api.old_spellings:upgrade_spec",
    },
    "carp_operator.api.schema": {
        "IP_NETWORK": "carp_operator.api.schema:MAX_CIDR_LENGTH",
    },
    "carp_operator.cli.combinations": {
        "of_calico": "carp_operator.cli.cni_checks:check_calico",
        "of_cilium": "carp_operator.cli.cni_checks:check_cilium",
        "of_host_endpoints": "carp_operator.cli.cni_checks:check_host_endpoints",
        "of_kube_proxy": "carp_operator.cli.cni_checks:check_kube_proxy",
        "of_nodes": "carp_operator.cli.cni_checks:check_nodes",
    },
    "carp_operator.cli.completion": {
        "main": "carp_operator.cli.compat:complete_kubectl",
    },
    "carp_operator.cli.detail": {
        "detail_picture": "carp_operator.cli.detail:render_detail",
    },
    "carp_operator.cli.findings": {
        "Verdict": "carp_operator.cli.findings:ClusterStatus",
        "judge": "carp_operator.cli.findings:evaluate",
        "judge_pods": "carp_operator.cli.findings:evaluate_pods",
    },
    "carp_operator.cli.pending_services": {
        "waits_for_anybody": "carp_operator.cli.pending_services:is_unclaimed",
    },
    "carp_operator.cli.session": {
        "for_cluster": "carp_operator.cli.session:cluster_options",
    },
    "carp_operator.cli.snapshot": {
        "ConditionSeen": "carp_operator.cli.snapshot:ConditionSnapshot",
        "EventSeen": "carp_operator.cli.snapshot:EventSnapshot",
        "GroupSeen": "carp_operator.cli.snapshot:GroupSnapshot",
        "MemberSeen": "carp_operator.cli.snapshot:MemberSnapshot",
        "OperatorSeen": "carp_operator.cli.snapshot:OperatorLease",
        "see_group": "carp_operator.cli.snapshot:read_group_snapshot",
    },
    "carp_operator.cli.stuck_pods": {
        "Obstacle": "carp_operator.cli.stuck_pods:PodProblem",
        "find_obstacles": "carp_operator.cli.stuck_pods:find_pod_problems",
    },
    "carp_operator.cli.terminal": {
        "Rows": "carp_operator.cli.terminal:CompactTable",
        "Sentences": "carp_operator.cli.terminal:WrappingTable",
        "facts": "carp_operator.cli.terminal:fact_table",
        "prose": "carp_operator.cli.terminal:wrapping_table",
        "rows": "carp_operator.cli.terminal:compact_table",
        "sentences": "carp_operator.cli.terminal:message_table",
    },
    "carp_operator.cli.text": {
        "span": "carp_operator.cli.text:format_duration",
    },
    "carp_operator.cli.views": {
        "status_picture": "carp_operator.cli.views:render_status",
    },
    "carp_operator.cli.waiting": {
        "Patience": "carp_operator.cli.waiting:Deadline",
    },
    "carp_operator.controller.cache": {
        "Seen": "carp_operator.controller.cache:SeenVersions",
    },
    "carp_operator.controller.jury": {
        "JuryWatch": "carp_operator.compat:JuryWatch",
    },
    "carp_operator.controller.watch": {
        "learn": "carp_operator.controller.watch:fill_cache",
        "learn_api_servers": "carp_operator.controller.watch:refresh_api_servers",
    },
    "carp_operator.kube.api": {
        "PAGE": "carp_operator.kube.api:PAGE_SIZE",
        "trusting": "carp_operator.kube.api:make_tls_context",
    },
    "carp_operator.kube.quick_api": {
        "QuickApi": "carp_operator.compat:QuickApi",
        "open_quick_api": "carp_operator.compat:open_quick_api",
    },
    "carp_operator.plan.allocation": {
        "Running": "carp_operator.plan.allocation:CurrentAllocation",
        "Supply": "carp_operator.plan.allocation:VhidCandidates",
        "supply_of": "carp_operator.plan.allocation:vhid_candidates",
    },
    "carp_operator.plan.avoided_hosts": {
        "tell_avoided": "carp_operator.plan.avoided_hosts:avoidance_events",
    },
    "carp_operator.plan.continuity": {
        "objection_to": "carp_operator.plan.continuity:refuse_placement",
        "stand_ins": "carp_operator.plan.continuity:substitute_members",
        "wanted_members": "carp_operator.plan.continuity:desired_member_count",
        "why_nobody_serves": "carp_operator.plan.continuity:refuse_unservable",
    },
    "carp_operator.plan.decision": {
        "carry_on": "carp_operator.plan.decision:keep_running_version",
    },
    "carp_operator.plan.entries": {
        "is_stamped": "carp_operator.plan.entries:has_valid_version",
        "spelled_for": "carp_operator.plan.entries:entries_for_agent",
    },
    "carp_operator.plan.events": {
        "tell_complaints": "carp_operator.plan.events:warning_events",
        "tell_handover": "carp_operator.plan.events:handover_events",
        "tell_keys": "carp_operator.plan.events:key_events",
        "tell_transitions": "carp_operator.plan.events:transition_events",
    },
    "carp_operator.plan.marks": {
        "Choice": "carp_operator.plan.marks:PodSelection",
        "tell_marks": "carp_operator.plan.marks:pods_marked_event",
    },
    "carp_operator.plan.masters": {
        "ANSWER_S": "carp_operator.plan.masters:ROLL_CALL_TIMEOUT_S",
        "Claims": "carp_operator.plan.masters:MasterClaims",
        "Masters": "carp_operator.plan.masters:MasterStatus",
        "recall_claims": "carp_operator.plan.masters:claims_from_status",
    },
    "carp_operator.plan.memory": {
        "GroupMemory": "carp_operator.plan.planner_cache:CachedGroup",
        "Memory": "carp_operator.plan.planner_cache:PlannerCache",
    },
    "carp_operator.plan.networks": {
        "Place": "carp_operator.plan.networks:Placement",
        "carrier": "carp_operator.plan.networks:find_interface",
        "need_of_node_address": "carp_operator.plan.networks:why_node_address_is_needed",
        "place_of": "carp_operator.plan.networks:placement_of",
        "place_of_entry": "carp_operator.plan.networks:placement_of_entry",
    },
    "carp_operator.plan.ranks": {
        "Balance": "carp_operator.plan.ranks:RankBalancer",
    },
    "carp_operator.plan.rollout": {
        "pool_obstacle": "carp_operator.plan.rollout:pool_rollout_condition",
        "with_obstacle": "carp_operator.plan.rollout:with_rollout_condition",
    },
    "carp_operator.plan.service_addresses": {
        "Waiting": "carp_operator.plan.service_requests:AddressProblem",
    },
    "carp_operator.plan.service_groups": {
        "Place": "carp_operator.plan.service_groups:PoolPlacement",
        "place": "carp_operator.plan.service_groups:place_addresses",
    },
    "carp_operator.plan.service_records": {
        "Record": "carp_operator.plan.service_records:AddressRecord",
        "Records": "carp_operator.plan.service_records:AddressRecords",
    },
    "carp_operator.plan.service_register": {
        "Register": "carp_operator.plan.service_allocator:AddressAllocator",
    },
    "carp_operator.plan.service_remarks": {
        "find_remark": "carp_operator.plan.service_warnings:find_warning",
    },
    "carp_operator.plan.service_requests": {
        "Waiting": "carp_operator.plan.service_requests:AddressProblem",
        "run_reassign": "carp_operator.plan.service_requests:reassign_hint",
    },
    "carp_operator.plan.service_search": {
        "Search": "carp_operator.plan.service_search:AddressSearch",
    },
    "carp_operator.plan.service_statuses": {
        "release": "carp_operator.plan.service_statuses:release_write",
    },
    "carp_operator.plan.service_trial": {
        "Trial": "carp_operator.plan.service_feasibility:FeasibilityCheck",
    },
    "carp_operator.plan.shares": {
        "Sharing": "carp_operator.plan.shares:SpreadStatus",
        "sharing_of": "carp_operator.plan.shares:evaluate_spread",
    },
    "carp_operator.plan.silences": {
        "Jury": "carp_operator.plan.silent_hosts:Quorum",
        "Silences": "carp_operator.plan.silent_hosts:SilenceTracker",
        "Verdict": "carp_operator.plan.silent_hosts:MarkDecision",
    },
    "carp_operator.plan.spread_wishes": {
        "Wishes": "carp_operator.plan.spread_requests:SpreadRequests",
    },
    "carp_operator.plan.status": {
        "Complaint": "carp_operator.plan.status:WarningKey",
        "complaints_of": "carp_operator.plan.status:member_warnings",
    },
    "carp_operator.plan.stored": {
        "Altered": "carp_operator.plan.stored:AlteredWrite",
    },
    "carp_operator.plan.unserved": {
        "Patience": "carp_operator.plan.unserved:OutageDebouncer",
    },
    "carp_protocol.config": {
        "SHORTEST_GATED_S": "carp_protocol.config:SHORTEST_FENCED_S",
    },
    "carp_protocol.config_agent": {
        "Reading": "carp_protocol.config_agent:AgentConfigResult",
    },
    "carp_protocol.config_kinds": {
        "Old": "carp_protocol.config_kinds:OldSpelling",
        "Reach": "carp_protocol.config_kinds:Scope",
    },
    "carp_protocol.config_probes": {
        "read_health_checks": "carp_protocol.config_reader:read_health_checks",
    },
    "carp_protocol.counter": {
        "Budgets": "carp_protocol.rate_limit:KeyedTokenBucket",
        "TokenBucket": "carp_protocol.rate_limit:TokenBucket",
    },
    "carp_protocol.demotion": {
        "Demotions": "carp_protocol.election:Demotions",
    },
    "carp_protocol.effects": {
        "Trouble": "carp_protocol.effects:ReportProblem",
    },
    "carp_protocol.election": {
        "Standing": "carp_protocol.election:Rank",
        "as_backup": "carp_protocol.election:takeover_reason",
        "as_master": "carp_protocol.election:step_down_reason",
        "gives_way": "carp_protocol.election:should_step_down",
        "may": "carp_protocol.election:is_valid_transition",
        "own_standing": "carp_protocol.election:own_rank",
    },
    "carp_protocol.fields": {
        "Fields": "carp_protocol.document:Fields",
        "Problems": "carp_protocol.document:Problems",
        "format_duration_s": "carp_protocol.durations:format_duration_s",
        "parse_duration_s": "carp_protocol.durations:parse_duration_s",
    },
    "carp_protocol.fitness": {
        "SERIOUS": "carp_protocol.fitness:FAILING_DEMOTION",
        "handover_obstacle": "carp_protocol.fitness:handover_error",
        "of_checks": "carp_protocol.fitness:fitness_of_checks",
    },
    "carp_protocol.health": {
        "Standing": "carp_protocol.health:HealthStatus",
    },
    "carp_protocol.heard": {
        "Heard": "carp_protocol.messages:Message",
        "Kind": "carp_protocol.messages:Kind",
        "MasterSeen": "carp_protocol.messages:MasterSeen",
        "Origin": "carp_protocol.messages:Origin",
        "Trust": "carp_protocol.messages:Trust",
    },
    "carp_protocol.interop": {
        "doubtful_settings": "carp_protocol.interop:interop_warnings",
    },
    "carp_protocol.output": {
        "shell_word": "carp_common.output:shell_quote",
    },
    "carp_protocol.ownership": {
        "KERNEL": "carp_protocol.ownership:KERNEL_DEMOTION_NAME",
        "Possession": "carp_protocol.ownership:AddressState",
    },
    "carp_protocol.patterns": {
        "pattern_problem": "carp_protocol.config_reader:pattern_problem",
    },
    "carp_protocol.preemption": {
        "Restraint": "carp_protocol.preemption:PreemptionHoldOff",
    },
    "carp_protocol.preparation": {
        "Assignment": "carp_protocol.preparation:SuccessorProgress",
    },
    "carp_protocol.rate_limit": {
        "Budgets": "carp_protocol.rate_limit:KeyedTokenBucket",
    },
    "carp_protocol.spelling": {
        "camel": "carp_protocol.key_case:camel",
        "snake": "carp_protocol.key_case:snake",
    },
    "carp_protocol.suspicion": {
        "Evidence": "carp_protocol.failure_detector:ProbeAnswer",
        "Suspicion": "carp_protocol.failure_detector:FailureDetector",
    },
    "carp_protocol.sync_group": {
        "APART": "carp_protocol.sync_group:APART_DEMOTION",
        "MOST_WHILE_ABLE": "carp_protocol.sync_group:MAX_ORDINARY_DEMOTION",
        "SHARED": "carp_protocol.sync_group:SHARED_DEMOTION_NAME",
        "Situation": "carp_protocol.sync_group:SyncedGroupState",
        "UNABLE": "carp_protocol.sync_group:UNABLE_DEMOTION",
    },
    "carp_protocol.timeline": {
        "Moment": "carp_common.timeline:TimelineEvent",
    },
    "carp_protocol.user_text": {
        "secret_oddity": "carp_protocol.user_text:secret_warning",
    },
    "carp_sidecar.bsd.host": {
        "Unreadable": "carp_sidecar.bsd.host:UnreadableFile",
    },
    "carp_sidecar.calico": {
        "Signpost": "carp_sidecar.host.calico:DecoyInterface",
        "found_before_the_node": "carp_sidecar.host.calico:vips_before_node_address",
        "mac_obstacle": "carp_sidecar.host.calico:virtual_mac_error",
    },
    "carp_sidecar.carriers": {
        "Carriers": "carp_sidecar.group.carriers:CarrierMonitor",
        "Verdict": "carp_sidecar.group.carriers:LinkStatus",
    },
    "carp_sidecar.check.access": {
        "first_closed": "carp_sidecar.check.access:first_inaccessible",
        "hidden_on_the_way": "carp_sidecar.check.access:first_hidden_folder",
        "why_closed": "carp_sidecar.check.access:permission_problem",
        "why_unusable": "carp_sidecar.check.access:access_problem",
    },
    "carp_sidecar.check.addresses": {
        "doubtful_addresses": "carp_sidecar.check.addresses:address_notes",
    },
    "carp_sidecar.check.programs": {
        "program_obstacles": "carp_sidecar.check.programs:program_problems",
    },
    "carp_sidecar.check.service": {
        "start_obstacles": "carp_sidecar.check.service:start_problems",
    },
    "carp_sidecar.clients.stream": {
        "Cipher": "carp_sidecar.clients.old_cipher:Cipher",
    },
    "carp_sidecar.concerns": {
        "Concerns": "carp_sidecar.daemon.group_index:GroupIndex",
    },
    "carp_sidecar.console.tables": {
        "cut": "carp_sidecar.console.tables:truncate",
    },
    "carp_sidecar.console.webserver": {
        "Page": "carp_common.webserver:HttpResponse",
    },
    "carp_sidecar.daemon": {
        "Daemon": "carp_sidecar.daemon.daemon:Daemon",
    },
    "carp_sidecar.daemon.concerns": {
        "Concerns": "carp_sidecar.daemon.group_index:GroupIndex",
    },
    "carp_sidecar.demo.picture": {
        "picture": "carp_sidecar.demo.frame:render_frame",
    },
    "carp_sidecar.demo.scenes": {
        "PATIENCE_S": "carp_sidecar.demo.scenes:TIMEOUT_S",
        "RANKS": "carp_sidecar.demo.scenes:ADVSKEWS",
    },
    "carp_sidecar.demo.screen": {
        "Audience": "carp_sidecar.demo.screen:Display",
        "Lines": "carp_sidecar.demo.screen:LogDisplay",
        "Screen": "carp_sidecar.demo.screen:TerminalDisplay",
        "audience": "carp_sidecar.demo.screen:choose_display",
    },
    "carp_sidecar.demo.simulated.host": {
        "Kernel": "carp_sidecar.demo.simulated.host:KernelBehaviour",
        "Violation": "carp_sidecar.demo.simulated.host:InvariantViolation",
    },
    "carp_sidecar.demo.simulated.network": {
        "Weather": "carp_sidecar.demo.simulated.network:Impairments",
    },
    "carp_sidecar.demo.story": {
        "HostLine": "carp_sidecar.demo.story:HostStatus",
        "NARRATOR": "carp_sidecar.demo.story:DEMO_SOURCE",
    },
    "carp_sidecar.doctor.diagnosis": {
        "Kind": "carp_sidecar.doctor.diagnosis:FrameKind",
    },
    "carp_sidecar.doctor.exchange": {
        "ask_interface": "carp_sidecar.doctor.exchange:interface_ioctl",
    },
    "carp_sidecar.event_text": {
        "LOUD_EVENTS": "carp_sidecar.runtime.event_text:WARNING_EVENTS",
    },
    "carp_sidecar.group": {
        "FENCE": "carp_sidecar.group.runner:FENCE",
        "GroupRunner": "carp_sidecar.group.runner:GroupRunner",
        "SYNC_GROUP": "carp_sidecar.group.runner:SYNC_GROUP",
    },
    "carp_sidecar.group.carriers": {
        "Carriers": "carp_sidecar.group.carriers:CarrierMonitor",
        "Verdict": "carp_sidecar.group.carriers:LinkStatus",
    },
    "carp_sidecar.group.health_http": {
        "Answer": "carp_sidecar.group.health_http:StatusParser",
    },
    "carp_sidecar.group.mismatches": {
        "Mismatches": "carp_sidecar.group.mismatches:MismatchAnalyzer",
    },
    "carp_sidecar.group.objections": {
        "Objections": "carp_sidecar.group.own_address_guard:OwnAddressGuard",
    },
    "carp_sidecar.group.reports": {
        "Reports": "carp_sidecar.group.reports:EventReporter",
    },
    "carp_sidecar.group.wanted": {
        "Host": "carp_sidecar.group.desired:HostSnapshot",
        "Wanted": "carp_sidecar.group.desired:DesiredState",
        "wanted_state": "carp_sidecar.group.desired:desired_state",
        "without": "carp_sidecar.group.desired:without_addresses",
    },
    "carp_sidecar.group.wire": {
        "Wire": "carp_sidecar.group.sender:Sender",
    },
    "carp_sidecar.guardian": {
        "Cleanup": "carp_sidecar.guardian.supervisor:Cleanup",
        "Connection": "carp_sidecar.guardian.supervisor:Connection",
        "Orders": "carp_sidecar.guardian.supervisor:CleanupStore",
        "close_early": "carp_sidecar.guardian.supervisor:close_early",
        "supervise": "carp_sidecar.guardian.supervisor:supervise",
    },
    "carp_sidecar.guardian.supervisor": {
        "Orders": "carp_sidecar.guardian.supervisor:CleanupStore",
    },
    "carp_sidecar.host.calico": {
        "Signpost": "carp_sidecar.host.calico:DecoyInterface",
        "found_before_the_node": "carp_sidecar.host.calico:vips_before_node_address",
        "mac_obstacle": "carp_sidecar.host.calico:virtual_mac_error",
    },
    "carp_sidecar.host.servers": {
        "Servers": "carp_sidecar.host.servers:ServerInspector",
    },
    "carp_sidecar.importer.output": {
        "write_list": "carp_sidecar.importer.output:write_report",
    },
    "carp_sidecar.keepalived.groups": {
        "Maker": "carp_sidecar.keepalived.groups:GroupBuilder",
    },
    "carp_sidecar.keepalived.instance": {
        "OWNER": "carp_sidecar.keepalived.instance:OWNER_PRIORITY",
    },
    "carp_sidecar.keepalived.values": {
        "demotion": "carp_sidecar.keepalived.compat:demotion_of_weight",
    },
    "carp_sidecar.kernel.address_plan": {
        "Missing": "carp_sidecar.kernel.address_plan:NoInterface",
        "Sweep": "carp_sidecar.kernel.address_plan:Leftovers",
        "has_moved": "carp_sidecar.kernel.address_plan:should_switch_interface",
        "held": "carp_sidecar.kernel.address_plan:held_addresses",
        "moves": "carp_sidecar.kernel.address_plan:config_changes_interface",
        "own_source": "carp_sidecar.kernel.address_plan:advert_source",
        "refusal": "carp_sidecar.kernel.address_plan:takeover_error",
        "sweep": "carp_sidecar.kernel.address_plan:find_leftovers",
    },
    "carp_sidecar.kernel.conntrack": {
        "forget": "carp_common.kernel.conntrack:delete_connections",
    },
    "carp_sidecar.kernel.macvlan": {
        "make_signpost": "carp_sidecar.kernel.macvlan:make_decoy",
        "remove_marked": "carp_sidecar.kernel.macvlan:remove_if_alias_matches",
    },
    "carp_sidecar.kernel.netfilter": {
        "attributes": "carp_common.kernel.netlink:attributes",
    },
    "carp_sidecar.kernel.reports": {
        "UNREADABLE": "carp_sidecar.kernel.reports:DECODE_ERRORS",
        "split": "carp_common.kernel.netlink:split",
    },
    "carp_sidecar.kernel.requests": {
        "acknowledgements": "carp_common.kernel.netlink:acknowledgements",
        "numbered": "carp_sidecar.kernel.requests:join_requests",
        "remaining_errno": "carp_sidecar.kernel.requests:effective_errno",
    },
    "carp_sidecar.kernel.socket_options": {
        "widen": "carp_common.kernel.socket_buffers:enlarge_buffers",
    },
    "carp_sidecar.kernel.survey": {
        "Survey": "carp_sidecar.kernel.interface_scanner:InterfaceScanner",
    },
    "carp_sidecar.logs": {
        "Logs": "carp_common.logs:BackgroundLogHandler",
        "log_event": "carp_common.logs:log_event",
    },
    "carp_sidecar.packets.frames": {
        "ArpObjection": "carp_common.frames:ArpDefense",
        "frame_of_tunnel": "carp_common.frames:wrap_tunnel_packet",
    },
    "carp_sidecar.packets.mac_test": {
        "ALONE": "carp_sidecar.packets.mac_test:NO_OTHER_MEMBER",
        "find_obstacle": "carp_sidecar.packets.mac_test:check_virtual_macs",
    },
    "carp_sidecar.packets.sockets": {
        "check_room": "carp_sidecar.packets.sockets:check_file_limit",
    },
    "carp_sidecar.packets.templates": {
        "question_templates": "carp_sidecar.packets.templates:backup_templates",
    },
    "carp_sidecar.runtime.event_text": {
        "LOUD_EVENTS": "carp_sidecar.runtime.event_text:WARNING_EVENTS",
    },
    "carp_sidecar.runtime.timers": {
        "Owner": "carp_sidecar.runtime.timers:TimerOwner",
    },
    "carp_sidecar.timers": {
        "Owner": "carp_sidecar.runtime.timers:TimerOwner",
    },
}
"""For each old module, maps its moved or renamed names to ``module:name``.

The old module itself may still exist, may have moved, or may be gone.
"""

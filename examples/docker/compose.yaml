services:
  kubecarp:
    image: kubecarp:0.12.0
    build: ../..
    network_mode: host                  # the addresses belong to the host
    init: false                         # process 1 is the guardian, which starts the sidecar, passes signals on and collects orphans
    cap_drop: [ALL]
    cap_add: [NET_ADMIN, NET_RAW]
    security_opt: ["no-new-privileges:true"]
    read_only: true
    tmpfs: [/run/kubecarp, /tmp]
    volumes:
      - /etc/kubecarp:/etc/kubecarp:ro  # the folder, not the file: an editor replaces a file
      - state:/var/lib/kubecarp
    restart: always
    stop_grace_period: 200s  # only slow hooks and `prepare` need more than a second
    oom_score_adj: -900
    logging:
      options: {max-size: 10m, max-file: "3"}

volumes:
  state: {}                             # the counter against replayed adverts lives here: keep it over an upgrade

# One node of any role: the same file serves directors and real servers. See "Containers" in
# docs/containers.md.
services:
  lvs-agent:
    image: localhost/lvs-agent:0.7.0
    pull_policy: never
    container_name: lvs-agent
    restart: unless-stopped
    network_mode: host
    # Time to hand over the VIPs and to stop the worker.
    stop_grace_period: 15s
    oom_score_adj: -900
    # Each running health check needs a socket.
    ulimits:
      nofile: 65536
    read_only: true
    cap_drop: [ALL]
    cap_add:
      - NET_ADMIN # IPVS, addresses, routes, nftables
      - NET_RAW # announcements, VRRP, probes
      - IPC_LOCK # with SYS_NICE, keeps the lease on a busy machine
      - SYS_NICE
      - SETUID # the last three only for [scripts] in agent.toml
      - SETGID
      - KILL
    security_opt:
      - no-new-privileges:true
      # Both make /proc/sys writable, for the settings of IPVS and ARP.
      - systempaths=unconfined
      - apparmor=unconfined
      # SELinux would deny the host's directories.
      - label=disable
    volumes:
      # agent.toml, with the cluster file and the secret or with a token file: see docs/enrolment.md.
      - /etc/lvs-agent:/etc/lvs-agent:ro
      # The node's identity and keys, and the cluster's state. A director returns without it, but
      # if all have lost it, none serves until all are up.
      - /var/lib/lvs-agent:/var/lib/lvs-agent
      # Lets `plan` warn about a module that the host lacks.
      - /lib/modules:/lib/modules:ro
    tmpfs:
      - /run:mode=755
      - /tmp
    # Repeats the image's check, which Podman ignores.
    healthcheck:
      test: lvs-agent status --json | grep -q '"not_started":null'
      interval: 10s
      timeout: 8s
      start_period: 30s
      retries: 6

# A static pod that keeps the VIP of kubeadm's --control-plane-endpoint on a node whose API server is
# ready. It uses neither IPVS nor the Kubernetes API. README.md has the steps.
apiVersion: v1
kind: Pod
metadata:
  name: lvs-agent
  namespace: kube-system
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  # The kubelet ignores the class of a static pod.
  priority: 2000001000
  # Time to hand over the VIP and to stop the worker.
  terminationGracePeriodSeconds: 15
  containers:
    - name: lvs-agent
      image: localhost/lvs-agent:0.7.0
      imagePullPolicy: Never
      resources:
        # A CPU limit would delay the renewals of the lease.
        requests: { cpu: 50m, memory: 64Mi }
      securityContext:
        readOnlyRootFilesystem: true
        allowPrivilegeEscalation: false
        seccompProfile: { type: RuntimeDefault }
        capabilities:
          drop: [ALL]
          add: [NET_ADMIN, NET_RAW, IPC_LOCK, SYS_NICE]
      # Fails only if the agent does not respond. `lvs-agent health` rates the whole cluster, and
      # would have the kubelet restart the nodes that still work.
      livenessProbe:
        exec:
          command: [lvs-agent, status]
        periodSeconds: 10
        timeoutSeconds: 8
        failureThreshold: 6
      volumeMounts:
        - { name: config, mountPath: /etc/lvs-agent, readOnly: true }
        - { name: state, mountPath: /var/lib/lvs-agent }
        - { name: run, mountPath: /run/lvs-agent }
  volumes:
    - name: config
      hostPath: { path: /etc/lvs-agent, type: Directory }
    - name: state
      hostPath: { path: /var/lib/lvs-agent, type: DirectoryOrCreate }
    # An emptyDir would be writable by every user.
    - name: run
      hostPath: { path: /run/lvs-agent, type: DirectoryOrCreate }

# Deploys to one real server at a time, while it is drained. A failure stops the run and leaves that
# server drained.
#
#   ansible-playbook -i inventory.ini deploy.yml -e '{"deploy_command": "systemctl restart nginx"}'
- name: Deploy without failing a request
  hosts: real_servers
  serial: 1
  any_errors_fatal: true
  become: true
  gather_facts: false
  vars:
    # Only directors can change the cluster. An address selects the server in all its services.
    director: "{{ lvs_director | default(groups.directors | first) }}"
    server: "{{ hostvars[inventory_hostname].lvs_address }}"
    guard: "--strict --reason {{ deploy_reason | default('deploy') | quote }}"
  tasks:
    # --strict stops the run at a service's last server, or one that someone else has taken out.
    - name: Drain the server and wait for its connections to end
      ansible.builtin.command: lvs-agent drain {{ server }} {{ guard }} --wait --timeout {{ drain_timeout | default('10m') }} --json
      delegate_to: "{{ director }}"
      register: drain
      changed_when: drain.rc == 0 and (drain.stdout | from_json).changed

    # Replace this task with your own.
    - name: Deploy
      ansible.builtin.command: "{{ deploy_command }}"
      changed_when: true

    # The cluster's verdict may predate the deploy, so run the checks now. `check` exits with 1 if one
    # fails, and with 2 if the server has none.
    - name: Wait until its health checks pass
      ansible.builtin.shell: lvs-agent export | lvs-agent check - {{ server }}
      delegate_to: "{{ director }}"
      register: check
      until: check.rc != 1
      retries: 60
      delay: 2
      changed_when: false
      failed_when: check.rc == 1

    - name: Enable the server
      ansible.builtin.command: lvs-agent enable {{ server }} {{ guard }} --json
      delegate_to: "{{ director }}"
      register: enable
      changed_when: enable.rc == 0 and (enable.stdout | from_json).changed

    - name: Wait until it is in rotation
      ansible.builtin.command: lvs-agent explain {{ server }} --only server --json
      delegate_to: "{{ director }}"
      register: after
      until: after.rc == 0 and after.stdout | from_json | rejectattr('state', 'eq', 'in') | list | length == 0
      retries: 60
      delay: 2
      changed_when: false

# Installs lvs-agent, forms a cluster and applies a cluster file. A second run changes nothing.
#
#   ansible-playbook -i inventory.ini setup.yml -e lvs_package=/path/to/lvs-agent.deb
#
# The package is a .deb or an .rpm. If the hosts differ, set lvs_package in the inventory instead.
- name: Install and configure the agent
  hosts: directors:real_servers:witnesses
  become: true
  gather_facts: false
  vars:
    role_of_group: {directors: director, real_servers: real-server, witnesses: witness}
    package_kind: "{{ lvs_package | splitext | last }}"
  tasks:
    - name: Check the kind of package
      ansible.builtin.assert:
        that: package_kind in ['.deb', '.rpm']
        fail_msg: lvs_package must name a .deb or an .rpm file.
        quiet: true

    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ lvs_package }}"
        dest: /var/cache/lvs-agent{{ package_kind }}
        mode: "0644"

    # The next three tasks can restart a running agent, so they take one host at a time.
    - name: Install the .deb
      ansible.builtin.apt:
        deb: /var/cache/lvs-agent.deb
      when: package_kind == '.deb'
      throttle: 1

    - name: Install the .rpm
      ansible.builtin.dnf:
        name: /var/cache/lvs-agent.rpm
        # scripts/package does not sign it.
        disable_gpg_check: true
      when: package_kind == '.rpm'
      throttle: 1

    - name: Write agent.toml and start the service
      ansible.builtin.command: >-
        lvs-agent configure --json
        --node {{ inventory_hostname_short }}
        --address {{ lvs_address }}
        --roles {{ group_names | select('in', role_of_group) | map('extract', role_of_group) | join(',') }}
      register: configure
      changed_when: configure.rc == 0 and (configure.stdout | from_json).changed
      throttle: 1

    - name: Note the node's roles and cluster
      ansible.builtin.set_fact:
        lvs_node: "{{ configure.stdout | from_json }}"

- name: Form the cluster
  hosts: directors:real_servers:witnesses
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    configured: "{{ ansible_play_hosts | map('extract', hostvars) | list }}"
    members: "{{ configured | selectattr('lvs_node.member_of') | map(attribute='inventory_hostname') | list }}"
    member_directors: "{{ groups.directors | select('in', members) | list }}"
    # A director that is already a member comes first, since the first one may have been reinstalled.
    seed: "{{ (member_directors + groups.directors) | first }}"
    must_join: "{{ inventory_hostname != seed and inventory_hostname not in members }}"
  tasks:
    - name: Refuse to create a second cluster
      ansible.builtin.assert:
        that: >-
          member_directors | length > 0
          or (members | length == 0 and groups.directors | difference(ansible_play_hosts) | length == 0)
        fail_msg: Include a director that is a member or, for a new cluster, all directors.
        quiet: true
      run_once: true

    - name: Create the cluster
      ansible.builtin.command: lvs-agent init --if-needed --json
      when: inventory_hostname == seed
      register: init
      changed_when: init.rc == 0 and (init.stdout | from_json).changed
      no_log: true

    - name: Create a join token
      ansible.builtin.command: lvs-agent token create --json --ttl 10m --roles {{ lvs_node.roles | join(',') }}
      when: must_join
      delegate_to: "{{ seed }}"
      register: token
      changed_when: true
      no_log: true

    - name: Join the cluster
      ansible.builtin.command:
        cmd: lvs-agent join {{ hostvars[seed].lvs_node.address }} --if-needed --token-file - --json
        stdin: "{{ (token.stdout | from_json).token }}"
      when: must_join
      register: join
      changed_when: join.rc == 0 and (join.stdout | from_json).changed
      no_log: true

    - name: Apply the cluster file
      ansible.builtin.command:
        cmd: lvs-agent apply --json -
        stdin: "{{ lookup('file', lvs_cluster_file | default('../cluster-small-web.toml')) }}"
      when: inventory_hostname == seed
      register: apply
      changed_when: apply.rc == 0 and (apply.stdout | from_json).changed
      no_log: true # The file may have secrets. To see an error, run `lvs-agent plan` by hand.

    # `health` exits with 0 for OK and 1 for a warning.
    - name: Wait until nothing is critical
      ansible.builtin.command: lvs-agent health
      when: inventory_hostname == seed
      register: health
      until: health.rc < 2
      retries: 30
      delay: 2
      changed_when: false
      failed_when: health.rc >= 2

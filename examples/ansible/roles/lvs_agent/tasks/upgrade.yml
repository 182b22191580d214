# The package runs `lvs-agent restart`, which waits until the cluster can spare this node.
- name: Install the package
  ansible.builtin.import_tasks: install.yml

- name: Read the installed and the running versions
  ansible.builtin.command: lvs-agent {{ item }} --json
  loop: [version, status]
  register: __lvs_agent_versions
  check_mode: false
  changed_when: false

# The installation succeeds even if its restart was refused, or forbidden by policy-rc.d.
- name: Restart an agent that still runs the previous version
  ansible.builtin.command: lvs-agent restart
  vars:
    installed: "{{ (__lvs_agent_versions.results[0].stdout | from_json).version }}"
    running: "{{ __lvs_agent_versions.results[1].stdout | from_json }}"
  when: running.version != installed or running.guard_version != installed
  changed_when: true

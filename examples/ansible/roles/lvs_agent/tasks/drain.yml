- name: Find a director
  ansible.builtin.import_tasks: find_director.yml

# --strict stops the run at a service's last server, or at one that someone else has taken out.
- name: Drain the node's servers, and wait for their connections to end
  ansible.builtin.command: lvs-agent drain {{ __lvs_agent_drain_options }} --wait --timeout {{ lvs_agent_drain_timeout | quote }}
  delegate_to: "{{ __lvs_agent_director }}"
  register: __lvs_agent_drain
  when: not ansible_check_mode
  changed_when: __lvs_agent_drain.rc == 0 and (__lvs_agent_drain.stdout | from_json).changed

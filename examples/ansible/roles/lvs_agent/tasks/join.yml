# A reinstalled node gets its labels back, by which pools select it.
- name: Create a token for this node
  ansible.builtin.command: >-
    lvs-agent token create --json --ttl 10m --roles {{ __lvs_agent_roles | join(',') }}
    {% for node in __lvs_agent_status.nodes if node.name == lvs_agent_node | lower %}
    {% for name, value in (node.labels | default({})).items() %} --label {{ (name ~ '=' ~ value) | quote }}{% endfor %}
    {% endfor %}
  delegate_to: "{{ __lvs_agent_director }}"
  register: __lvs_agent_token
  when: not ansible_check_mode
  changed_when: __lvs_agent_token.rc == 0
  failed_when: false
  no_log: true

- name: Join with the token
  ansible.builtin.command:
    cmd: lvs-agent join {{ seed | quote }} --token-file -
    stdin: "{{ (__lvs_agent_token.stdout | from_json).token }}"
  vars:
    seed: "{{ (__lvs_agent_status.nodes | selectattr('name', 'eq', __lvs_agent_status.self) | first).address }}"
  register: __lvs_agent_join
  when: not ansible_check_mode and __lvs_agent_token.rc == 0
  changed_when: __lvs_agent_join.rc == 0
  failed_when: false
  no_log: true

# The commands' messages never contain a token.
- name: Report the join
  ansible.builtin.assert:
    that: ansible_check_mode or __lvs_agent_join.rc | default(1) == 0
    success_msg: "{{ __lvs_agent_join.stdout | default('would join the cluster') }}"
    fail_msg: "{{ __lvs_agent_join.stderr | default(__lvs_agent_token.stderr) | default('') }}"
  changed_when: ansible_check_mode

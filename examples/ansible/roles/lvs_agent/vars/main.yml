# Values that the tasks derive. They are not settings.
__lvs_agent_hosts: "{{ (lvs_agent_directors + lvs_agent_witnesses + lvs_agent_real_servers) | unique | list }}"
__lvs_agent_is_director: "{{ inventory_hostname in lvs_agent_directors }}"
__lvs_agent_roles: >-
  {{ (['director'] if __lvs_agent_is_director else [])
     + (['real-server'] if inventory_hostname in lvs_agent_real_servers else [])
     + (['witness'] if inventory_hostname in lvs_agent_witnesses else []) }}
__lvs_agent_enrols: "{{ __lvs_agent_is_director and lvs_agent_enrol_secret is defined }}"
__lvs_agent_was_installed: "{{ __lvs_agent_before.rc != 127 }}"

__lvs_agent_header: "# Written by the Ansible role lvs_agent, which overwrites edits."
__lvs_agent_toml: "{{ lookup('ansible.builtin.template', 'agent.toml.j2') }}"
__lvs_agent_secret_files: >-
  {{ lvs_agent_secrets | combine({'enrol.secret': lvs_agent_enrol_secret} if __lvs_agent_enrols else {}) }}
__lvs_agent_script_directory: "{{ lvs_agent_settings.scripts.directory | default('/etc/lvs-agent/checks') }}"
# Empty after an error. With -vvv, Ansible would print a faulty template despite no_log.
__lvs_agent_cluster_source: >-
  {{ lookup('template' if lvs_agent_cluster_file.endswith('.j2') else 'file', lvs_agent_cluster_file, errors='ignore')
     | default('', true) | string }}

# A line of agent.toml with a setting that the role's variables may lack.
__lvs_agent_own_setting: '(?m)^(?!\s*(#|$|(node|roles|address)\s*=))'
# A value in agent.toml that may contain a credential. A list or table ends with its line.
__lvs_agent_credential: >-
  (\b(?:url|proxy|command|on_\w+|args|headers|send|steps|query|\w*(?:password|secret|token|key))[ ]=[ ]|\?)(?:"(?:\\.|[^"\\])*"|.*)
# The parts of a cluster file that can be shown before there is an agent to hide its credentials.
__lvs_agent_outline: >-
  \[\[[a-z.]+\]\]|\b(?:name|addresses|address|interface|port)[ ]*=[ ]*(?:"[\w.:/-]*"|\[[\w\s",.:/-]*\]|\d+)

__lvs_agent_must_join: >-
  {{ __lvs_agent_cluster_id | length == 0 and not __lvs_agent_enrols and __lvs_agent_director not in ['', inventory_hostname] }}
__lvs_agent_drain_options: >-
  --node {{ lvs_agent_node | quote }} --strict --reason {{ lvs_agent_drain_reason | quote }} --json

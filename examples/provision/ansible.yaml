# Sets up a cluster and its mount-only machines, on which keelfs is already installed:
#   ansible-playbook --become -i inventory.ini ansible.yaml
# A second run changes nothing. A new host in the inventory joins the cluster, and a new
# keelfs_prefix is applied to its machine.
- name: Find the machines that belong to the cluster
  hosts: keelfs_members:keelfs_mounts
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Look for the settings
      ansible.builtin.stat:
        path: "/etc/keelfs/{{ 'member' if 'keelfs_members' in group_names else 'mount' }}.env"
      register: keelfs_settings

- name: Create the cluster
  hosts: keelfs_members[0]
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Refuse to create a second cluster
      ansible.builtin.assert:
        that: >-
          keelfs_settings.stat.exists or
          groups.keelfs_members | map('extract', hostvars, ['keelfs_settings', 'stat', 'exists']) is not any
        fail_msg: The cluster exists, so list one of its members first in keelfs_members.
        quiet: true

    - name: Run keelfs init
      ansible.builtin.command:
        argv: [keelfs, init, --name, "{{ inventory_hostname }}", --tokens, "0", --no-start, --write-out, json]
      when: not keelfs_settings.stat.exists
      register: keelfs_init
      no_log: true

    - name: Save the recovery key on this computer
      ansible.builtin.copy:
        content: "{{ (keelfs_init.stdout | from_json).recovery_key }}\n"
        dest: "{{ inventory_dir }}/keelfs-recovery-key"
        mode: "0600"
        backup: true
      when: keelfs_init is not skipped
      delegate_to: localhost
      vars:
        ansible_become: false
      no_log: true

    - name: Start the first member
      ansible.builtin.systemd:
        name: keelfs
        enabled: true
        state: started

- name: Join the other machines
  hosts: keelfs_members[1:]:keelfs_mounts
  gather_facts: false
  vars:
    first_member: "{{ groups.keelfs_members[0] }}"
    is_member: "{{ 'keelfs_members' in group_names }}"
    kind: "{{ [] if is_member else ['--mount-only', '--prefix', keelfs_prefix] }}"
  tasks:
    - name: Create a token
      ansible.builtin.command:
        argv: "{{ ['keelfs', 'token', 'create', '--ttl', '1h', '--write-out', 'json'] + kind }}"
      when: not keelfs_settings.stat.exists
      delegate_to: "{{ first_member }}"
      register: keelfs_token
      no_log: true

    - name: Run keelfs join
      ansible.builtin.command:
        argv: "{{ ['keelfs', 'join', token.addresses | join(','), '-', '--name', inventory_hostname] + kind }}"
        stdin: "{{ token.token }}"
      vars:
        token: "{{ keelfs_token.stdout | from_json }}"
      when: not keelfs_settings.stat.exists
      throttle: 1

    - name: Keep the prefix as the inventory has it
      ansible.builtin.command:
        argv: [keelfs, machine, set, "{{ inventory_hostname }}", --prefix, "{{ keelfs_prefix }}", --write-out, json]
      when: not is_member
      delegate_to: "{{ first_member }}"
      register: keelfs_set
      changed_when: keelfs_set.rc == 0 and (keelfs_set.stdout | from_json).changed

    - name: Keep the service running
      ansible.builtin.systemd:
        name: "{{ 'keelfs' if is_member else 'keelfs-mount' }}"
        enabled: true
        state: started

- name: Elect the services in each host's list keelfs_elections
  hosts: keelfs_members:keelfs_mounts
  gather_facts: false
  tasks:
    - name: Run keelfs enable
      ansible.builtin.command:
        argv: [keelfs, enable, election, "{{ item }}"]
      loop: "{{ keelfs_elections | default([]) }}"
      register: keelfs_enable
      changed_when: "'already enabled' not in keelfs_enable.stdout"

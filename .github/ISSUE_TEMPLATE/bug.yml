name: Bug report
description: Report behavior that is wrong or differs from the manual.
body:
  - type: markdown
    attributes:
      value: Do not report a vulnerability here. Follow the security policy instead.
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: State what you did, what you expected, and the approximate time of the incident.
    validations:
      required: true
  - type: textarea
    id: dump
    attributes:
      label: Dump
      description: >-
        Run `sudo surus dump --all -f json > dump.json` on any member, and attach the file. The dump hides secrets, but
        contains host names, addresses and log lines, so read it first. If there is no dump, state why.
    validations:
      required: true
  - type: input
    id: versions
    attributes:
      label: Versions
      description: Give the output of `surus --version`, PostgreSQL's version and the operating system.
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of `sudo surus doctor --all`
      render: text

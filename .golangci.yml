# `make lint` applies this to the lines added or changed after the first release.
version: "2"
run:
  allow-parallel-runners: true
linters:
  default: standard
  exclusions:
    generated: disable
    rules:
      # The msgpack library finds this field by reflection.
      - linters: [unused]
        text: field _msgpack is unused
issues:
  max-issues-per-linter: 0
  max-same-issues: 0

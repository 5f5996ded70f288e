# This workflow has never run. It has only been checked with actionlint.
name: Hunt

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency: hunt

jobs:
  hunt:
    runs-on: ubuntu-latest
    timeout-minutes: 100
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm run hunt -- --minutes 60 --failures "$RUNNER_TEMP/failures.jsonl"
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: failures
          path: ${{ runner.temp }}/failures.jsonl

  # Commits the new entries to the list of open failures, which blocks a release. Only this job can write, and it runs no packages.
  record:
    needs: hunt
    if: failure()
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          ref: ${{ github.ref }}
      - uses: actions/download-artifact@v5
        with:
          name: failures
          path: ${{ runner.temp }}
      - name: Add the failures to the list
        run: |
          [[ -s "$RUNNER_TEMP/failures.jsonl" ]] || exit 0
          cat "$RUNNER_TEMP/failures.jsonl" >>test/hunt/open-failures.jsonl
          git config user.name "github-actions[bot]"
          git config user.email "41898282+github-actions[bot]@users.noreply.github.com"
          git commit --all --message "Record the failures of a hunt" --message "Each entry blocks a release until a scenario covers its cause."
          git push

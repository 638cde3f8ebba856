# Example Prometheus rules for `leasehold serve`. metrics.md has the scrape configuration that they expect.
groups:
  - name: leasehold
    rules:
      - alert: LeaseholdJobOverdue
        expr: max by (job) (leasehold_overdue) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} is overdue. Run: leasehold status {{ $labels.job }}"

      # Also covers jobs without an `overdue` limit. Raise the 8 days for monthly jobs.
      # The timestamp of a job that has never succeeded is 0, so `for` must be longer than a first run.
      - alert: LeaseholdJobNoSuccess
        expr: time() - max by (job) (leasehold_last_success_timestamp_seconds) > 8 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has not succeeded for 8 days, or ever. Run: leasehold history {{ $labels.job }}"

      - alert: LeaseholdLeaseLost
        expr: sum by (instance) (increase(leasehold_lost_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A client of {{ $labels.instance }} lost its lease. See the events in that server's dashboard."

      - alert: LeaseholdHolderSuspect
        expr: max(leasehold_suspect) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Holders are late with their renewals. Run: leasehold list --stale"

      - alert: LeaseholdLockBroken
        expr: sum by (instance) (increase(leasehold_break_total[10m])) > 0
        labels: {severity: info}
        annotations:
          summary: "A lock was broken through {{ $labels.instance }}. See the events in that server's dashboard."

      - alert: LeaseholdStoreDown
        expr: min by (instance) (leasehold_store_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the store, and grants no locks. Run: leasehold doctor"

      - alert: LeaseholdDoctorFailing
        expr: max(leasehold_doctor_failing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The store fails a check. Run: leasehold doctor"

      # Without the next two, a monitor that has stopped looks like a healthy system.
      - alert: LeaseholdSampleStale
        expr: time() - max by (instance) (leasehold_sample_timestamp_seconds) > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not sampled the store for 10 minutes, so its gauges are stale."

      - alert: LeaseholdServerDown
        expr: max by (instance) (up{job="leasehold"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."

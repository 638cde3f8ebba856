# One successful run per day. Apply role.yaml first.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: report
spec:
  schedule: "0 2 * * *"
  timeZone: Etc/UTC
  # This only saves pods. The lock provides the guarantee.
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  jobTemplate:
    spec:
      backoffLimit: 3
      # Includes the time spent waiting for the lock.
      activeDeadlineSeconds: 14400
      template:
        spec:
          serviceAccountName: leasehold
          restartPolicy: Never
          # Longer than --grace, which is the time between TERM and KILL.
          terminationGracePeriodSeconds: 30
          containers:
            - name: report
              image: registry.example.org/report:1
              # Wait instead of skipping. A waiter exits with 0 if the report is done by its turn, and runs it if the
              # holder failed or died.
              command: ["leasehold", "run", "report:daily", "--once", "daily", "--wait", "forever", "--ttl", "1m",
                        "--at-most", "1h", "--on-interrupt", "fail", "--note", "on $(NODE_NAME)", "--", "/opt/app/report.sh"]
              env:
                - name: NODE_NAME
                  valueFrom:
                    fieldRef:
                      fieldPath: spec.nodeName
                - name: NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.namespace
                - name: LEASEHOLD_STORE
                  value: kubernetes://$(NAMESPACE)
                # Fail if no shared store is set. Otherwise each pod would lock its own file.
                - name: LEASEHOLD_SCOPE
                  value: fleet

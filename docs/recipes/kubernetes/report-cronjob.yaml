# One successful run per day. Apply role.yaml first, and prune-cronjob.yaml to limit the history.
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
      # leasehold retries a failed report itself. Replace only a pod that was killed, stopped or cut off from the store.
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes:
              operator: NotIn
              values: [69, 79, 137, 143]
      # Includes the time spent standing by.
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
              # A pod that finds the lock held stands by. It exits with 0 once the report is done, and takes over if the
              # holder dies.
              command: ["leasehold", "run", "report:daily", "--once", "daily", "--standby", "2h", "--retries", "2",
                        "--at-most", "1h", "--overdue", "26h", "--note", "on $(NODE_NAME)", "--", "/opt/app/report.sh"]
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

# Removes history after 30 days. Without a limit, each lock name that has run keeps a Lease. Apply role.yaml first.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: leasehold-prune
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec:
          serviceAccountName: leasehold
          restartPolicy: Never
          containers:
            - name: prune
              image: registry.example.org/leasehold:0.2.0
              command: ["leasehold", "prune", "--older-than", "30d"]
              env:
                - name: NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.namespace
                - name: LEASEHOLD_STORE
                  value: kubernetes://$(NAMESPACE)

# Two servers, of which one posts the jobs' alerts. Apply role.yaml first, and store the webhook's URL:
#   kubectl create secret generic leasehold-alerts --from-env-file=alerts.env
# That file has one line: LEASEHOLD_NOTIFY_URL=https://hooks.example.org/SECRET
# There is no liveness probe on /readyz, because a server must keep running to report that the store is down.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: alerts
spec:
  replicas: 2
  selector:
    matchLabels:
      app: alerts
  template:
    metadata:
      labels:
        app: alerts
    spec:
      serviceAccountName: leasehold
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: alerts
      containers:
        - name: alerts
          image: registry.example.org/app:1
          command: ["leasehold", "serve", "--notify-repeat", "4h"]
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: LEASEHOLD_STORE
              value: kubernetes://$(NAMESPACE)
            # Fail if no shared store is set. Otherwise each pod would watch its own file.
            - name: LEASEHOLD_SCOPE
              value: fleet
            - name: LEASEHOLD_NOTIFY_URL
              valueFrom:
                secretKeyRef:
                  name: leasehold-alerts
                  key: LEASEHOLD_NOTIFY_URL

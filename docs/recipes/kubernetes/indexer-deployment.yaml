# Three pods: one runs the indexer, and two are on standby. Apply role.yaml first, and prune-cronjob.yaml to limit the history.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: indexer
spec:
  replicas: 3
  selector:
    matchLabels:
      app: indexer
  template:
    metadata:
      labels:
        app: indexer
    spec:
      serviceAccountName: leasehold
      # Longer than --stop-grace, which is the time between TERM and KILL.
      terminationGracePeriodSeconds: 75
      # Spread the pods, so that a standby survives a node failure.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: indexer
      containers:
        - name: indexer
          image: registry.example.org/indexer:1
          command: ["leasehold", "lead", "indexer", "--ttl", "30s", "--note", "on $(NODE_NAME)",
                    "--signal-scope", "main", "--stop-grace", "60s", "--", "/opt/app/indexer", "--serve"]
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

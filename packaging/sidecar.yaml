# An observer beside a broker or a controller. It needs no credentials: it reads the node's volume.
#   kubectl patch statefulset NAME --patch-file sidecar.yaml
#   kubectl port-forward NAME-0 19404
# The page asks for a token as the password. kraftd's image has no `cat`, so the node reads it:
#   kubectl exec NAME-0 -c kafka -- cat /var/lib/kraftd/observer/kraftd-http-token
# Adjust the name of the container "kafka", and the name and the path of the volume "data". Run as
# the node's user: Kafka's snapshots are readable only by their owner.
spec:
  template:
    spec:
      containers:
        - name: kafka
          volumeMounts:
            - {name: kraftd-observer, mountPath: /var/lib/kraftd, readOnly: true}
        - name: kraftd-observer
          image: kraftd:0.9.0
          args:
            - observe
            - --source=/var/lib/kafka/data
            - --dir=/var/lib/kraftd/observer
            # The containers of a pod share their ports, and 9404 is that of the node's metrics.
            - --http=127.0.0.1:19404
            - --rehearse
          # No readiness probe: a stale observer must not take its node out of service.
          resources:
            requests: {cpu: 10m, memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data, readOnly: true}
            - {name: kraftd-observer, mountPath: /var/lib/kraftd}
      volumes:
        - {name: kraftd-observer, emptyDir: {}}

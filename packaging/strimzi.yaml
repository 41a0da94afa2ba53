# Controllers and an observer for the Strimzi cluster `my-cluster` in the namespace `kafka`.
# An example that was never applied to a Strimzi operator. See docs/guide/containers.md.
#
# The pool keeps Strimzi's image, and mounts kraftd's as a volume (Strimzi 0.47 or newer, on a
# Kubernetes with image volumes). For an existing pool, add only `template`. Remove it to roll back.
apiVersion: kafka.strimzi.io/v1
kind: KafkaNodePool
metadata:
  name: controller
  namespace: kafka
  labels: {strimzi.io/cluster: my-cluster}
spec:
  roles: [controller]
  replicas: 3
  storage:
    type: jbod
    volumes:
      - {id: 0, type: persistent-claim, size: 10Gi}
  template:
    pod:
      volumes:
        - name: kraftd
          image: {reference: "kraftd:0.9.0"}
    kafkaContainer:
      volumeMounts:
        - {name: kraftd, mountPath: /mnt/kraftd}
      env:
        - {name: JAVA_HOME, value: /mnt/kraftd/usr/lib/kraftd}
---
# The rest is for the observer, and also works with Java controllers.
#
# Strimzi's own policy admits only the cluster's pods and the operator to the controller port. If
# the operator generates no policies, omit this one: alone, it would block all other traffic.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: kraftd-observer
  namespace: kafka
spec:
  podSelector:
    matchLabels: {strimzi.io/name: my-cluster-kafka}
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: kraftd-observer}
      ports: [{port: 9090}]
---
# Only for a cluster with authorization. ClusterAction grants the permissions of a broker.
apiVersion: kafka.strimzi.io/v1
kind: KafkaUser
metadata:
  name: kraftd-observer
  namespace: kafka
  labels: {strimzi.io/cluster: my-cluster}
spec:
  authentication: {type: tls-external}
  authorization:
    type: simple
    acls:
      - resource: {type: cluster}
        operations: [ClusterAction, Describe]
---
# The controller port accepts only certificates of the cluster CA, not those of Strimzi's users.
# Create the observer's secret, and replace it before the certificate or the CA expires:
#
#   umask 077
#   get() { kubectl -n kafka get "$1" -o jsonpath="{$2}"; }
#   openssl req -x509 -newkey rsa:3072 -nodes -days 365 -subj /CN=kraftd-observer \
#     -addext basicConstraints=CA:FALSE -keyout key.pem -out certificate.pem \
#     -CA <(get secret/my-cluster-cluster-ca-cert '.data.ca\.crt' | base64 -d) \
#     -CAkey <(get secret/my-cluster-cluster-ca '.data.ca\.key' | base64 -d)
#   cat key.pem certificate.pem > observer.pem
#   kubectl -n kafka create secret generic kraftd-observer --from-file observer.pem \
#     --from-literal cluster-id="$(get kafka/my-cluster .status.clusterId)"
#
# The status page listens only inside the pod, which runs no other process. So it needs no token,
# and Kubernetes' permission for this command decides who sees the metadata:
#   kubectl -n kafka port-forward kraftd-observer-0 9404
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kraftd-observer
  namespace: kafka
spec:
  serviceName: kraftd-observer
  replicas: 1
  # With OrderedReady, an update could not replace an observer that is not ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: kraftd-observer}
  template:
    metadata:
      labels: {app.kubernetes.io/name: kraftd-observer}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: observer
          image: kraftd:0.9.0
          args:
            - observe
            # All pods of the pool. Their numbers are the node ids in its `status.nodeIds`.
            - "--bootstrap-controller=my-cluster-controller-0.$(DOMAIN):9090,\
              my-cluster-controller-1.$(DOMAIN):9090,\
              my-cluster-controller-2.$(DOMAIN):9090"
            - --cluster-id=$(CLUSTER_ID)
            - --dir=/var/lib/kafka/data/observer
            - --http=127.0.0.1:9404
            - --override=kraftd.http.anonymous=all
            - --override=security.protocol=SSL
            - --override=ssl.keystore.type=PEM
            - --override=ssl.keystore.location=/etc/kafka/secrets/observer.pem
            - --override=ssl.truststore.type=PEM
            - --override=ssl.truststore.location=/etc/kafka/secrets/ca.crt
          env:
            - {name: DOMAIN, value: my-cluster-kafka-brokers.kafka.svc}
            - name: CLUSTER_ID
              valueFrom:
                secretKeyRef: {name: kraftd-observer, key: cluster-id}
          readinessProbe:
            exec: {command: [/usr/bin/kraftd, health]}
            timeoutSeconds: 8
          resources:
            requests: {cpu: 50m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: secrets, mountPath: /etc/kafka/secrets}
            - {name: temporary, mountPath: /tmp}
      volumes:
        - {name: temporary, emptyDir: {}}
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: kraftd-observer}
              - secret: {name: my-cluster-cluster-ca-cert, items: [{key: ca.crt, path: ca.crt}]}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 5Gi}

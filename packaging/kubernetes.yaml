# Three controllers with the node ids 9000 to 9002 and an observer, for Kubernetes 1.28 or newer.
# See docs/guide/containers.md.
apiVersion: v1
kind: Service
metadata:
  name: kraftd
spec:
  clusterIP: None
  # A pod is ready only with a quorum, so the voters must find each other before that.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: kraftd}
  ports:
    - {name: controller, port: 9093}
    - {name: http, port: 9404}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kraftd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: kraftd}
---
# The controller listener has no authentication, so only the cluster's own pods may reach it. Give
# the brokers' pods the label app.kubernetes.io/name=kafka, or add theirs here.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: kraftd
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: kraftd}
  ingress:
    - from:
        - podSelector:
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [kraftd, kraftd-observer, kafka]}
    - ports: [{port: 9404}]
---
# The observer. Its status page has no authentication, so it listens only inside the pod:
#   kubectl port-forward kraftd-observer-0 9404
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kraftd-observer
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
      dnsConfig: {options: [{name: ndots, value: "5"}]}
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
            - "--bootstrap-controller=kraftd-0.$(DOMAIN):9093,\
              kraftd-1.$(DOMAIN):9093,\
              kraftd-2.$(DOMAIN):9093"
            - --dir=/var/lib/kafka/data/observer
            - --http=127.0.0.1:9404
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - {name: DOMAIN, value: kraftd.$(NAMESPACE).svc}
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
            - {name: temporary, mountPath: /tmp}
      volumes:
        - {name: temporary, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 5Gi}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kraftd
spec:
  serviceName: kraftd
  replicas: 3
  # With OrderedReady, the first pod would wait for a quorum, and the others for the first pod.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: kraftd}
  template:
    metadata:
      labels: {app.kubernetes.io/name: kraftd}
    spec:
      automountServiceAccountToken: false
      # A service named kafka would add variables that start with KAFKA_.
      enableServiceLinks: false
      # The default. With a lower ndots, the voters' host names would need the cluster's domain.
      dnsConfig: {options: [{name: ndots, value: "5"}]}
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: kraftd}
      containers:
        - name: kraftd
          image: kraftd:0.9.0
          env:
            - name: INDEX
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - {name: DOMAIN, value: kraftd.$(NAMESPACE).svc}
            - {name: CLUSTER_ID, value: 5L6g3nShT-eMCtK--X86sw}
            - {name: KAFKA_NODE_ID, value: 900$(INDEX)}
            - {name: KAFKA_PROCESS_ROLES, value: controller}
            - {name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER}
            - {name: KAFKA_LISTENERS, value: "CONTROLLER://:9093"}
            - name: KAFKA_ADVERTISED_LISTENERS
              value: CONTROLLER://kraftd-$(INDEX).$(DOMAIN):9093
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: "9000@kraftd-0.$(DOMAIN):9093,\
                9001@kraftd-1.$(DOMAIN):9093,\
                9002@kraftd-2.$(DOMAIN):9093"
            - {name: KAFKA_LOG_DIRS, value: /var/lib/kafka/data/log}
            - {name: KAFKA_KRAFTD_HTTP_ANONYMOUS, value: metrics}
          ports:
            - {name: controller, containerPort: 9093}
            - {name: http, containerPort: 9404}
          readinessProbe:
            httpGet: {path: /readyz, port: 9404}
            # The delay between two pods of a rolling update or of node drains: longer than cluster
            # DNS and a JVM together cache the old address of a pod, 30 s each. Drains ignore
            # minReadySeconds, and so do updates of Parallel pods in older Kubernetes releases.
            initialDelaySeconds: 65
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /livez, port: 9404}
            timeoutSeconds: 5
          # No CPU limit: a throttled leader causes elections.
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: temporary, mountPath: /tmp}
      volumes:
        - {name: temporary, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 5Gi}

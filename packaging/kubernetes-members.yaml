# Members of a cluster in Kubernetes. packaging/README.md says what they need.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: compute-member
spec:
  serviceName: compute-member
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: compute-member}
  template:
    metadata:
      labels: {app: compute-member}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7700"}
    spec:
      automountServiceAccountToken: false
      # Time for the accepted slices to end. After it, the node gives them to other members.
      terminationGracePeriodSeconds: 600
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: member
          image: compute-node
          # As many jobs as requested cores.
          args: [work, --join, /etc/compute-node/access, --jobs, "2", --listen, "0.0.0.0:7700"]
          ports:
            - {name: http, containerPort: 7700}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 10
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            timeoutSeconds: 10
          resources:
            requests: {cpu: "2", memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/compute-node}
            - {name: access, mountPath: /etc/compute-node}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: access
          # A member refuses an access file that every user may read, which is the default.
          secret: {secretName: compute-member-access, defaultMode: 0440}
        - name: tmp
          emptyDir: {}
  # A volume outlives its pod, so a member that returns fetches and compiles nothing again.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: compute-member
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: compute-member}
  minReplicas: 1
  maxReplicas: 20
  metrics:
    - type: External
      external:
        metric: {name: node_waiting_jobs}
        target: {type: AverageValue, averageValue: "2"}
    # Busy members stay although no job waits.
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: 80}
---
apiVersion: v1
kind: Service
metadata:
  name: compute-member
spec:
  clusterIP: None
  selector: {app: compute-member}
  ports:
    - {name: http, port: 7700, targetPort: http}

{{- if not .Values.stateless.backendSecret }}
{{- $cluster := .Values.cluster }}
{{- $ports := .Values.ports }}
{{- $domain := include "quorate.domain" . }}
{{- $scheme := ternary "http" "https" (empty .Values.tlsSecret) }}
{{- $peerScheme := ternary "http" "https" (empty $cluster.peerTlsSecret) }}
{{- $secrets := dict "tls" .Values.tlsSecret "peer-tls" $cluster.peerTlsSecret }}
{{- $heapMiB := div (mul $cluster.quotaMiB 5) 2 }}
{{- if not (or .Values.insecure (and .Values.tlsSecret $cluster.peerTlsSecret)) }}
{{- fail "Set tlsSecret and cluster.peerTlsSecret, or insecure=true if the network is trusted" }}
{{- end }}
{{- if and .Values.tlsSecret (not $cluster.peerTlsSecret) }}
{{- fail "tlsSecret needs cluster.peerTlsSecret, or the peer port would bypass the clients' certificates" }}
{{- end }}
{{- if and .Values.tlsSecret (eq .Values.tlsSecret $cluster.peerTlsSecret) }}
{{- fail "tlsSecret and cluster.peerTlsSecret must differ, or every client could act as a member" }}
{{- end }}
# A member can change all data, so only members may reach the peer port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
spec:
  {{- $pods := dict "matchLabels" (include "quorate.selector" . | fromYaml) | toJson }}
  podSelector: {{ $pods }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: {{ $ports.client }} }, { port: {{ $ports.probe }} }]
    - ports: [{ port: {{ $ports.peer }} }]
      from: [{ podSelector: {{ $pods }} }]
---
# Members must find each other before they are ready, because only a majority makes them ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-members
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - { name: client, port: {{ $ports.client }} }
    - { name: peer, port: {{ $ports.peer }} }
---
# These settings matter only to a member with an empty volume. They are not in the pod template, so
# a change restarts no member while another one is being replaced.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-first-start
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
data:
  {{- if $cluster.join }}
  QUORATE_JOIN: {{ ternary "quorate" "quorates" (empty .Values.tlsSecret) }}://{{ .Release.Name }}.{{ .Release.Namespace }}.svc:{{ $ports.client }}
  {{- else }}
  {{- $members := list }}
  {{- range until (int .Values.replicas) }}
  {{- $pod := printf "%s-%d" $.Release.Name . }}
  {{- $members = append $members (printf "%s=%s://%s.%s:%d" $pod $peerScheme $pod $domain (int $ports.peer)) }}
  {{- end }}
  QUORATE_INITIAL_CLUSTER: {{ join "," $members }}
  {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ .Release.Name }}-members
  # With OrderedReady, the first member would wait forever for a majority.
  podManagementPolicy: Parallel
  # Gives a restarted member time to catch up before a rolling update stops the next one.
  minReadySeconds: 15
  selector:
    matchLabels:
      {{- include "quorate.selector" . | nindent 6 }}
  template:
    {{- include "quorate.pod" . | nindent 4 }}
            - --name=$(POD_NAME)
            - --data-dir=/var/lib/quorate/data
            - --quota-bytes={{ int $cluster.quotaMiB }}m
            - --advertise={{ $scheme }}://$(POD_NAME).{{ $domain }}:{{ $ports.client }}
            - --probe-listen=0.0.0.0:{{ $ports.probe }}
            - --peer-listen=0.0.0.0:{{ $ports.peer }}
            - --peer-advertise={{ $peerScheme }}://$(POD_NAME).{{ $domain }}:{{ $ports.peer }}
            {{- if .Values.tlsSecret }}
            - --trusted-ca-file=/etc/quorate/tls/ca.crt
            {{- end }}
            {{- if $cluster.peerTlsSecret }}
            - --peer-cert-file=/etc/quorate/peer-tls/tls.crt
            - --peer-key-file=/etc/quorate/peer-tls/tls.key
            - --peer-trusted-ca-file=/etc/quorate/peer-tls/ca.crt
            {{- end }}
          envFrom:
            - configMapRef: { name: {{ .Release.Name }}-first-start }
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NODE_OPTIONS, value: "--max-old-space-size={{ $heapMiB }}" }
            # For joining, and for commands that an operator runs with kubectl exec.
            - { name: QUORATE_URL, value: "{{ ternary "quorate" "quorates" (empty .Values.tlsSecret) }}://$(POD_NAME).{{ $domain }}:{{ $ports.client }}" }
            {{- if .Values.tlsSecret }}
            - { name: QUORATE_CACERT, value: "/etc/quorate/tls/ca.crt" }
            - { name: QUORATE_CERT, value: "/etc/quorate/tls/tls.crt" }
            - { name: QUORATE_KEY, value: "/etc/quorate/tls/tls.key" }
            {{- end }}
          ports:
            - { name: client, containerPort: {{ $ports.client }} }
            - { name: peer, containerPort: {{ $ports.peer }} }
            - { name: probe, containerPort: {{ $ports.probe }} }
          # /livez needs neither a majority nor loaded data, so an outage restarts no member.
          livenessProbe:
            httpGet: { path: /livez, port: probe }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: probe }
            periodSeconds: 5
            timeoutSeconds: 4
          {{- $memory := dict "memory" (printf "%dMi" (add $heapMiB 512)) }}
          resources: {{ .Values.resources | default (dict "limits" $memory "requests" (merge (dict "cpu" "1") $memory)) | toJson }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/quorate }
            - { name: tmp, mountPath: /tmp }
            {{- include "quorate.secretMounts" $secrets | trim | nindent 12 }}
      volumes:
        - { name: tmp, emptyDir: {} }
        {{- include "quorate.secretVolumes" $secrets | trim | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $cluster.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ $cluster.storage }} }
{{- end }}

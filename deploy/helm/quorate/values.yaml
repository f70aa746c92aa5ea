# docs/guide/deploy.md explains these values.

image:
  # No image is published. Build deploy/Containerfile, and push it to your registry.
  repository: quorate
  # Default: the chart's appVersion.
  tag: ""
  pullSecrets: []

replicas: 3

# A Secret with tls.crt and tls.key for the client port. A cluster also needs ca.crt in it, and
# accepts only clients with a certificate from that authority.
tlsSecret: ""
# Serves without the Secrets that are missing. Every pod that reaches the servers can then change
# all data.
insecure: false

# The default form: a StatefulSet whose members store the data.
cluster:
  # A Secret with tls.crt, tls.key and ca.crt for the traffic between members. It needs another
  # authority than for clients. Otherwise the servers refuse to start.
  peerTlsSecret: ""
  # Set this after the first start. A member with an empty volume then joins the running cluster.
  join: false
  # The heap and the memory request follow from the quota.
  quotaMiB: 1024
  storage: 8Gi
  storageClass: ""

# The stateless form: a Deployment that serves the HTTP protocol over another backend.
stateless:
  # A Secret whose key `url` is the backend's URL. Setting it selects this form.
  backendSecret: ""
  # A Secret whose key `tokens.json` lists the bearer tokens.
  tokensSecret: ""

# Replaces the default requests and limits. Set no CPU limit: a throttled leader causes elections.
resources: {}
# "required" keeps a pod pending until it has a node of its own. "preferred" suits a trial.
antiAffinity: required
nodeSelector: {}
tolerations: []
podAnnotations: {}
# Further flags of `quorate serve`, such as --history-keep=5m, or --etcd-api for etcd clients.
extraArgs: []

ports:
  client: 2379
  peer: 2380
  probe: 2381

{{- /* Rejects the combinations of values that the schema would explain badly. It renders nothing. */}}
{{- with .Values }}
{{- if and .tls.existingSecret .tls.issuerRef }}
{{- fail "set either tls.existingSecret or tls.issuerRef" }}
{{- end }}
{{- if and (or .tls.extraDnsNames .tls.extraIpAddresses) .tls.existingSecret }}
{{- fail "tls.extraDnsNames and tls.extraIpAddresses cannot change the certificate in tls.existingSecret" }}
{{- end }}
{{- if and .auth.existingSecret (not .auth.enabled) }}
{{- fail "auth.existingSecret needs auth.enabled" }}
{{- end }}
{{- range $name := list "backup" "clusterId" }}
{{- if and (get $.Values.restore $name) (not $.Values.restore.store) }}
{{- fail (print "restore." $name " needs restore.store") }}
{{- end }}
{{- end }}
{{- if and .restore.store .restore.waitForFile }}
{{- fail "set either restore.store or restore.waitForFile" }}
{{- end }}
{{- range $name, $store := dict "backup.store" .backup.store "restore.store" .restore.store }}
{{- if hasPrefix "/" ($store | default "") }}
{{- $isMounted := false }}
{{- range $.Values.extraVolumeMounts }}
{{- $isMounted = or $isMounted (hasPrefix (print (clean .mountPath) "/") (print (clean $store) "/")) }}
{{- end }}
{{- if not $isMounted }}
{{- fail (print $name " is a directory, so it must be in one of the extraVolumeMounts") }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

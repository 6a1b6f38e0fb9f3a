name: kind
description: Starts a kind cluster with three workers and names it in HOLDFAST_E2E_CONTEXT.
runs:
  using: composite
  steps:
    - uses: helm/kind-action@v1.14.0
      with:
        cluster_name: holdfast
        config: .github/actions/kind/cluster.yaml
        wait: 120s
    - name: Route the pod network
      # The end-to-end tests connect to pod addresses from the host.
      shell: bash
      run: |
        kubectl wait nodes --all --for=condition=Ready --timeout=120s
        kubectl get nodes --output json |
          jq -r '.items[] | "\(.spec.podCIDR) \(.status.addresses[] | select(.type == "InternalIP").address)"' |
          while read -r pods node; do sudo ip route replace "$pods" via "$node"; done
        echo HOLDFAST_E2E_CONTEXT=kind-holdfast >>"$GITHUB_ENV"

"""The shipped image and the chart on one node with a real kubelet, while Curator writes."""

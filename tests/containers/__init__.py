"""The release stage ``image``: the files in examples/deploy on real Docker and Kubernetes."""

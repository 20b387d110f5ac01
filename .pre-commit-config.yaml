# `pre-commit install` once; the same tools as `tox -e lint,types`.
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: ruff check --force-exclude
        language: python
        types_or: [python, pyi]
        additional_dependencies: [ruff]
      - id: ruff-format
        name: ruff format
        entry: ruff format --force-exclude
        language: python
        types_or: [python, pyi]
        additional_dependencies: [ruff]
      - id: mypy
        name: mypy
        entry: mypy
        language: python
        pass_filenames: false
        types_or: [python, pyi]
        additional_dependencies:
          - mypy>=1.15
          - mypy-zope>=1.0.11
          - twisted[tls]>=26.4,<27
          - pyOpenSSL>=26.4,<27
          - pytest>=9.0.3
          - bcrypt
          - PyJWT>=2.12,<3
          - platformdirs
          - prometheus-client
          - psycopg>=3.2.10
          - websockets>=16

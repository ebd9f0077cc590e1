"""Renders account records as the text of a configuration file."""

from refjs.core.account.config import (
    AccountConfig,
    MappingConfig,
    ResponseType,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    UserConfig,
)
from refjs.core.types.units import MILLISECOND


def config_text(security: SecurityConfig) -> str:
    """Return the accounts of ``security`` as nats-server reads them."""
    accounts = "\n".join(_account(config) for config in security.accounts)
    return f"accounts {{\n{accounts}\n}}\n"


def _account(config: AccountConfig) -> str:
    users = ", ".join(map(_user, config.users))
    exports = [*map(_stream_export, config.stream_exports), *map(_service_export, config.service_exports)]
    imports = [*map(_stream_import, config.stream_imports), *map(_service_import, config.service_imports)]
    mappings = "\n".join(map(_mapping, config.mappings))
    jetstream = "" if config.jetstream is None else "jetstream: enabled"
    return (
        f"  {config.name} {{\n    users [{users}]\n    {jetstream}\n"
        f"    exports [{', '.join(exports)}]\n    imports [{', '.join(imports)}]\n    mappings {{\n{mappings}\n}}\n  }}"
    )


def _user(user: UserConfig) -> str:
    text = f'user: "{user.name}", password: "{user.password}"'
    if user.permissions is not None and user.permissions.publish.allow is not None:
        text += f", permissions: {{publish: {list(user.permissions.publish.allow)}}}"
    return "{" + text + "}"


def _stream_export(export: StreamExport) -> str:
    return "{" + f'stream: "{export.subject}"' + _rules(export) + "}"


def _service_export(export: ServiceExport) -> str:
    text = f'service: "{export.subject}"' + _rules(export)
    if export.response is not ResponseType.SINGLETON:
        text += f', response: "{export.response.value}"'
    if export.response_threshold != ServiceExport("").response_threshold:
        text += f', threshold: "{export.response_threshold // MILLISECOND}ms"'
    if export.latency is not None:
        sampling = str(export.latency.sampling) if export.latency.sampling else "headers"
        text += f', latency: {{subject: "{export.latency.subject}", sampling: {sampling}}}'
    return "{" + text + "}"


def _rules(export: StreamExport | ServiceExport) -> str:
    accounts = "" if export.accounts is None else f", accounts: [{', '.join(export.accounts)}]"
    position = f", account_token_position: {export.account_token_position}" if export.account_token_position else ""
    return accounts + position


def _stream_import(item: StreamImport) -> str:
    to = f', to: "{item.to}"' if item.to else ""
    prefix = f', prefix: "{item.prefix}"' if item.prefix else ""
    return f'{{stream: {{account: {item.account}, subject: "{item.subject}"}}{to}{prefix}}}'


def _service_import(item: ServiceImport) -> str:
    to = f', to: "{item.to}"' if item.to else ""
    share = ", share: true" if item.share else ""
    return f'{{service: {{account: {item.account}, subject: "{item.subject}"}}{to}{share}}}'


def _mapping(mapping: MappingConfig) -> str:
    targets = ", ".join(
        f'{{destination: "{target.subject}", weight: {target.weight}'
        + (f", cluster: {target.cluster}" if target.cluster else "")
        + "}"
        for target in mapping.targets
    )
    return f'      "{mapping.source}": [{targets}]'

"""The functions of tool.wit. They show what has arrived, so that two hosts can be compared."""


class WitWorld:
    def describe(self, item: object, scale: int) -> str:
        return f"{item} {scale}"

    def flat(self, shape: object, note: int | None, access: object) -> str:
        return f"{shape} {note} {access}"

    def echo(self, items: list[object]) -> list[object]:
        return items

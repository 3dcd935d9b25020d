/** Chinese of the tools of lists. */

export const lists = {
  Columns: "选择列",
  "Choose at least one column.": "请至少选择一列。",
  "The list has more than {n} rows. Download the others with a filter.": "列表超过 {n} 行，其余部分请筛选后下载。",
  "The file is incomplete": "文件不完整",
  "Downloaded rows: {n}": "已下载 {n} 行",
  "Download CSV": "下载 CSV",
  "The file has the visible columns of all rows that match the filter, up to {n} rows.":
    "文件包含符合筛选条件的所有行及当前显示的列，最多 {n} 行。",
  "A sorted list ends after {n} rows. Use a filter or the opposite order.": "排序后只能查看前 {n} 行。请筛选或反向排序。",
  "The list has more than {n} rows, and only that many are sorted and shown. Use a filter.":
    "列表过长，仅排序并显示其中 {n} 行。请先筛选。",
  "Select this page": "全选本页",
  "Select {name}": "选择 {name}",
  "Selected rows": "已选的行",
  "{n} selected": "已选 {n} 项",
  Deselect: "取消选择",
  "{action}: {n} selected": "{action}：已选 {n} 项",
  "Done for {n} of {all}.": "共 {all} 项，已完成 {n} 项。",
  "These have failed:": "以下各项失败：",
  "Sort by": "排序",
  "Their sessions are lost, with their subscriptions and waiting messages. They may connect again.":
    "它们的会话、订阅和待发消息都会丢失。客户端可以重新连接。",
  "Connected at": "连接时间",
  "Disconnected at": "断开时间",
  "Waiting records are still sent. They and the dead letters stay under Buffers.":
    "等待中的记录仍会发送。这些记录和死信保留在“缓冲区”中。",
};
